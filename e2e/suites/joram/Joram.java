import java.util.Hashtable;
import java.util.UUID;
import java.util.jar.JarFile;
import java.util.regex.Pattern;
import javax.naming.Context;
import javax.naming.InitialContext;
import javax.naming.NamingException;
import junit.framework.TestCase;
import junit.framework.TestSuite;
import org.objectweb.jtests.jms.admin.Admin;

/**
 * Runs the tests in Joram's jar, and prints "ok NAME" or "FAIL NAME" for each. It is also the Admin
 * by which the tests find the broker. The arguments are a URL of Qpid JMS and a pattern of names.
 */
public class Joram implements Admin {
    static String url;
    final Hashtable<String, String> names = new Hashtable<>();

    public static void main(String[] args) throws Exception {
        url = args[0];
        try (var jar = new JarFile(new java.io.File(Admin.class.getProtectionDomain().getCodeSource().getLocation().toURI()))) {
            for (var file : jar.stream().map(e -> e.getName()).filter(n -> n.endsWith("Test.class")).sorted().toList()) {
                var suite = new TestSuite(Class.forName(file.replace(".class", "").replace('/', '.')));
                for (int i = 0; i < suite.testCount(); i++) {
                    run((TestCase) suite.testAt(i), Pattern.compile(args[1]));
                }
            }
        }
        System.exit(0); // a failed test may leave its connections open
    }

    static void run(TestCase test, Pattern wanted) {
        var name = test.getClass().getSimpleName() + "." + test.getName();
        if (!wanted.matcher(name).find()) {
            return;
        }
        try {
            test.runBare();
            System.out.println("ok " + name);
        } catch (Throwable e) {
            System.out.println("FAIL " + name + "\t" + e);
        }
    }

    public String getName() { return "AMQP 1.0"; }

    public Context createContext() throws NamingException {
        names.put(Context.INITIAL_CONTEXT_FACTORY, "org.apache.qpid.jms.jndi.JmsInitialContextFactory");
        return new InitialContext(names);
    }

    public void createConnectionFactory(String name) { names.put("connectionfactory." + name, url); }
    public void createQueueConnectionFactory(String name) { createConnectionFactory(name); }
    public void createTopicConnectionFactory(String name) { createConnectionFactory(name); }

    // Each test gets new destinations, because JMS cannot delete one.
    public void createQueue(String name) { names.put("queue." + name, name + "-" + UUID.randomUUID()); }
    public void createTopic(String name) { names.put("topic." + name, name + "-" + UUID.randomUUID()); }

    public void deleteQueue(String name) { names.remove("queue." + name); }
    public void deleteTopic(String name) { names.remove("topic." + name); }
    public void deleteConnectionFactory(String name) { names.remove("connectionfactory." + name); }
    public void deleteQueueConnectionFactory(String name) { deleteConnectionFactory(name); }
    public void deleteTopicConnectionFactory(String name) { deleteConnectionFactory(name); }

    // The broker runs already.
    public void startServer() {}
    public void stopServer() {}
    public void start() {}
    public void stop() {}
}
