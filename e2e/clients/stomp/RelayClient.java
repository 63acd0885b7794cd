import java.lang.reflect.Type;
import java.net.URI;
import java.util.*;
import java.util.concurrent.*;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.messaging.*;
import org.springframework.messaging.converter.StringMessageConverter;
import org.springframework.messaging.simp.SimpMessagingTemplate;
import org.springframework.messaging.simp.config.*;
import org.springframework.messaging.simp.stomp.*;
import org.springframework.messaging.simp.user.SimpUserRegistry;
import org.springframework.messaging.support.*;
import org.springframework.web.socket.WebSocketHttpHeaders;
import org.springframework.web.socket.client.standard.StandardWebSocketClient;
import org.springframework.web.socket.config.annotation.*;
import org.springframework.web.socket.messaging.WebSocketStompClient;

/**
 * Two instances of a Spring application share a broker through their relays. spring_relay.sh adds the class Relay of the guide. It reports as
 * python/checks.py does.
 */
public class RelayClient {
    /** How long a check waits for one thing, in seconds, on a machine that is busy with others. */
    static final int PATIENCE = 40;
    static final String PREFIX = System.getenv().getOrDefault("NAME_PREFIX", "check") + ".relay.";

    interface Check {
        void run(Instance first, Instance second) throws Exception;
    }

    public static void main(String[] wanted) throws Exception {
        var checks = new LinkedHashMap<String, Check>();
        checks.put("a broadcast reaches the sessions of both instances, in order", RelayClient::broadcast);
        checks.put("a user gets a message that the other instance sends", RelayClient::otherInstance);
        checks.put("an instance learns of the other's users", RelayClient::registry);
        checks.put("a session's message is acknowledged by another session", RelayClient::queue);
        Instance first = new Instance(), second = new Instance();
        int status = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try {
                check.getValue().run(first, second);
                System.out.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                status = 1;
                System.out.println("FAIL " + check.getKey() + ": " + e.toString().replace('\n', ' '));
            }
        }
        Runtime.getRuntime().halt(status);
    }

    static void broadcast(Instance first, Instance second) throws Exception {
        var topic = "/topic/" + PREFIX + "news";
        var inboxes = List.of(new Inbox(first.connect("ann"), topic), new Inbox(second.connect("bob"), topic));
        for (var inbox : inboxes) inbox.awaitSubscription(() -> first.template.convertAndSend(topic, Inbox.HELLO));
        for (int i = 0; i < 20; i++) {
            first.template.convertAndSend(topic, "m" + i);
            for (var inbox : inboxes) inbox.expect("m" + i);
        }
    }

    static void otherInstance(Instance first, Instance second) throws Exception {
        var session = first.connect("cat");
        for (var kind : List.of("/topic/", "/queue/", "/exchange/amq.direct/")) {
            var destination = kind + PREFIX + "mail";
            var inbox = new Inbox(session, "/user" + destination);
            inbox.awaitSubscription(() -> first.template.convertAndSendToUser("cat", destination, Inbox.HELLO));
            second.template.convertAndSendToUser("cat", destination, "for cat");
            inbox.expect("for cat");
        }
    }

    static void registry(Instance first, Instance second) throws Exception {
        first.connect("dan");
        until("the user", () -> second.context.getBean(SimpUserRegistry.class).getUser("dan") != null);
    }

    static void queue(Instance first, Instance second) throws Exception {
        var headers = new StompHeaders();
        headers.setDestination("/queue/" + PREFIX + "jobs");
        headers.setAck("client-individual");
        headers.set("prefetch-count", "1");
        StompSession sender = first.connect("eve"), worker = second.connect("fay");
        var inbox = new Inbox();
        worker.subscribe(headers, inbox);
        for (var job : List.of("one", "two")) {
            sender.send(headers.getDestination(), job);
            worker.acknowledge(inbox.expect(job).getAck(), true);
        }
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        for (long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE); !condition.call(); Thread.sleep(50)) {
            if (System.nanoTime() > end) throw new AssertionError("waited in vain for " + what);
        }
    }

    /** Takes the header `user` of a CONNECT for the session's user. */
    @EnableAutoConfiguration
    static class Users implements WebSocketMessageBrokerConfigurer, ChannelInterceptor {
        @Override
        public void configureClientInboundChannel(ChannelRegistration channel) {
            channel.interceptors(this);
        }

        @Override
        public Message<?> preSend(Message<?> message, MessageChannel channel) {
            var frame = MessageHeaderAccessor.getAccessor(message, StompHeaderAccessor.class);
            if (frame != null && frame.getCommand() == StompCommand.CONNECT) {
                var name = frame.getFirstNativeHeader("user");
                frame.setUser(() -> name);
            }
            return message;
        }
    }

    static class Instance {
        final ConfigurableApplicationContext context;
        final SimpMessagingTemplate template;

        Instance() throws Exception {
            var broker = URI.create("stomp://" + System.getenv("STOMP_ADDRESS"));
            context = new SpringApplicationBuilder(Relay.class, Users.class).run("--server.address=127.0.0.1", "--server.port=0",
                "--spring.mvc.servlet.load-on-startup=1",
                "--spring.main.banner-mode=off", "--logging.level.root=off", "--broker.host=" + broker.getHost(), "--broker.port=" + broker.getPort());
            template = context.getBean(SimpMessagingTemplate.class);
            until("the relay", context.getBean(StompBrokerRelayMessageHandler.class)::isBrokerAvailable);
        }

        StompSession connect(String user) throws Exception {
            var socket = new StandardWebSocketClient();
            socket.setUserProperties(Map.of("org.apache.tomcat.websocket.IO_TIMEOUT_MS", PATIENCE + "000"));
            var client = new WebSocketStompClient(socket);
            client.setMessageConverter(new StringMessageConverter());
            var headers = new StompHeaders();
            headers.set("user", user);
            var url = "ws://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port") + "/ws";
            return client.connectAsync(url, new WebSocketHttpHeaders(), headers, new StompSessionHandlerAdapter() {}).get(PATIENCE, TimeUnit.SECONDS);
        }
    }

    static class Inbox implements StompFrameHandler {
        static final String HELLO = "hello";
        final BlockingQueue<Map.Entry<StompHeaders, Object>> messages = new LinkedBlockingQueue<>();
        volatile boolean isGreeted;

        Inbox() {}

        Inbox(StompSession session, String destination) {
            session.subscribe(destination, this);
        }

        @Override
        public Type getPayloadType(StompHeaders headers) {
            return String.class;
        }

        @Override
        public void handleFrame(StompHeaders headers, Object body) {
            if (HELLO.equals(body)) isGreeted = true;
            else messages.add(Map.entry(headers, body));
        }

        void awaitSubscription(Runnable greet) throws Exception {
            until("the subscription", () -> {
                greet.run();
                return isGreeted;
            });
        }

        StompHeaders expect(String body) throws Exception {
            var got = messages.poll(PATIENCE, TimeUnit.SECONDS);
            if (got == null || !body.equals(got.getValue())) throw new AssertionError("got " + got + ", want " + body);
            return got.getKey();
        }
    }
}
