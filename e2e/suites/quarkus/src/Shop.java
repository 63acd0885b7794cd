package shop;

import io.quarkus.runtime.QuarkusApplication;
import io.quarkus.runtime.annotations.QuarkusMain;
import jakarta.enterprise.context.ApplicationScoped;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Emitter;
import org.eclipse.microprofile.reactive.messaging.Incoming;

/** Sends to its own listeners, and prints "ok NAME" or "FAIL NAME" for each check. */
@QuarkusMain
@ApplicationScoped
public class Shop implements QuarkusApplication {
    @Channel("prices-out") Emitter<String> prices;
    @Channel("orders-out") Emitter<String> orders;
    @Channel("jobs-out") Emitter<String> jobs;

    final Set<String> seen = ConcurrentHashMap.newKeySet();
    final AtomicInteger failures = new AtomicInteger();

    @Incoming("prices-shop")
    void shop(String price) {
        seen.add("shop");
    }

    @Incoming("prices-list")
    void list(String price) {
        seen.add("list");
    }

    @Incoming("orders-in")
    void order(String order) {
        seen.add(order);
    }

    @Incoming("jobs-in")
    void job(String job) {
        if (job.equals("bad job")) {
            failures.incrementAndGet();
            throw new IllegalArgumentException(job);
        }
        seen.add(job);
    }

    @Override
    public int run(String... args) throws InterruptedException {
        // The first price may be sent before a subscriber has attached.
        check("both subscribers of a topic get its messages", () -> {
            prices.send("tea: 3").toCompletableFuture().join();
            return seen.contains("shop") && seen.contains("list");
        });
        orders.send("order");
        check("a queue's listener gets its message", () -> seen.contains("order"));
        jobs.send("bad job");
        jobs.send("good job");
        check("a failing message lets the next pass, and is tried again", () -> seen.contains("good job") && failures.get() > 11);
        return 0;
    }

    void check(String name, BooleanSupplier holds) throws InterruptedException {
        for (int turn = 0; turn < 300; turn++) {
            if (holds.getAsBoolean()) {
                System.out.println("ok " + name);
                return;
            }
            Thread.sleep(100);
        }
        System.out.println("FAIL " + name + "\tseen " + seen + " after " + failures + " failures");
    }
}
