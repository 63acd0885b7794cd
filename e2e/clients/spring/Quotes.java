import java.io.*;
import java.util.*;
import org.springframework.amqp.core.*;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.amqp.rabbit.listener.adapter.MessageListenerAdapter;
import org.springframework.context.annotation.*;

/**
 * Two services with Spring AMQP's defaults, which e2e/imports moves. A line "server ADDRESS" or "client ADDRESS" of the input starts an
 * instance and then stops the one before. A line "ask WORD" makes the client ask for a quote, which the server also broadcasts.
 */
public class Quotes {
    public static class Server {
        @Bean
        Declarables topology() {
            var requests = new Queue("quotes");
            var market = new TopicExchange("market");
            return new Declarables(requests, market, new FanoutExchange("ticker"), BindingBuilder.bind(requests).to(market).with("quote.*"));
        }

        @Bean
        SimpleMessageListenerContainer listener(CachingConnectionFactory rabbit, RabbitTemplate template) {
            return listen(rabbit, "quotes", new MessageListenerAdapter(new Quoter(template)));
        }
    }

    public record Quoter(RabbitTemplate template) {
        public String handleMessage(String word) {
            template.convertAndSend("ticker", "", word);
            return "quote of " + word;
        }
    }

    public static class Client {
        final Queue own = new AnonymousQueue();

        @Bean
        Declarables topology() {
            var ticker = new FanoutExchange("ticker");
            return new Declarables(own, ticker, BindingBuilder.bind(own).to(ticker));
        }

        @Bean
        SimpleMessageListenerContainer listener(CachingConnectionFactory rabbit) {
            return listen(rabbit, own.getName(), message -> System.out.println("heard: " + new String(message.getBody())));
        }
    }

    static SimpleMessageListenerContainer listen(CachingConnectionFactory rabbit, String queue, MessageListener listener) {
        var container = new SimpleMessageListenerContainer(rabbit);
        container.setQueueNames(queue);
        container.setMessageListener(listener);
        return container;
    }

    static AnnotationConfigApplicationContext start(Class<?> service, String address) {
        var rabbit = new CachingConnectionFactory();
        rabbit.setAddresses(address);
        var template = new RabbitTemplate(rabbit);
        template.setReplyTimeout(60_000); // a busy machine can exceed the default
        var context = new AnnotationConfigApplicationContext();
        context.registerBean(CachingConnectionFactory.class, () -> rabbit);
        context.registerBean(RabbitAdmin.class, () -> new RabbitAdmin(rabbit));
        context.registerBean(RabbitTemplate.class, () -> template);
        context.register(service);
        context.refresh();
        return context;
    }

    public static void main(String[] arguments) throws IOException {
        var running = new HashMap<String, AnnotationConfigApplicationContext>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; System.out.println("done: " + line)) {
            var words = line.split(" ");
            if (words[0].equals("ask")) {
                var template = running.get("client").getBean(RabbitTemplate.class);
                System.out.println("answer: " + template.convertSendAndReceive("market", "quote.new", words[1]));
            } else {
                var before = running.put(words[0], start(words[0].equals("server") ? Server.class : Client.class, words[1]));
                if (before != null) before.close();
            }
        }
        System.exit(0);
    }
}
