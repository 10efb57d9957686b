package example;

import static org.junit.jupiter.api.Assertions.*;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.*;
import java.time.Instant;
import java.util.*;
import org.junit.jupiter.api.extension.*;

/**
 * Starts a broker and a proxy for faults. It needs ackproxy in the PATH. KAFKA_UPSTREAM names real brokers.
 *
 * <p>In an instance field, each test gets its own. In a static field, the tests share one and must not run in parallel. That one
 * ends with the JVM, because Spring keeps a context for further test classes.
 */
public class Ackproxy implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback {
    public final String bootstrap, admin;
    public final String name; // of the topic
    public final String group;
    private final HttpClient http = HttpClient.newHttpClient();
    private final Process process;
    private boolean shared, armed;
    private Instant deadline = Instant.MAX;

    /** Gives the topic and the share group the same new name. */
    public Ackproxy() {
        this("test-" + UUID.randomUUID());
    }

    private Ackproxy(String name) {
        this(name, name);
    }

    /** Starts at once, so the address is known before any other extension runs. The flags are for "ackproxy chaos serve". */
    public Ackproxy(String topic, String group, String... flags) {
        this.name = topic;
        this.group = group;
        var command = new ArrayList<>(List.of("ackproxy", "chaos", "serve", "--until-stdin-closes", "--topic", topic, "--group", group,
                "--upstream=" + System.getenv().getOrDefault("KAFKA_UPSTREAM", "")));
        command.addAll(List.of(flags));
        try {
            process = new ProcessBuilder(command).start();
            String ready = process.inputReader().readLine();
            if (ready == null) fail(new String(process.getErrorStream().readAllBytes()));
            bootstrap = ready.replaceAll(".*\"bootstrap\":\"([^\"]+)\".*", "$1");
            admin = ready.replaceAll(".*\"admin\":\"([^\"]+)\".*", "$1");
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        shared = true; // JUnit calls this only for an extension that serves a whole class
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        deadline = Instant.now().plusSeconds(120);
    }

    @Override
    public void afterEach(ExtensionContext context) throws Exception {
        try {
            assertTrue(armed || !shared, "nothing is armed in this test"); // the proxy would report the fault of an earlier one
            call("/chaos/struck?scenario=latest", null); // a test in which no fault has struck must not pass
        } finally {
            armed = false;
            if (shared) call("/chaos/off", "{}");
            else process.getOutputStream().close();
        }
    }

    /** With the phase "response", the broker applies the acknowledgement although the consumer gets the error. */
    public void failNextAcknowledgement(String error, String phase) throws Exception {
        String answer = call("/chaos", "{\"error\": \"%s\", \"phase\": \"%s\", \"times\": 1}".formatted(error, phase));
        assertFalse(answer.contains("\"warnings\""), answer);
    }

    /** Tells whether the broker has applied an Accept. It fails once the test has run for two minutes. */
    public boolean accepted(long offset) throws Exception {
        String record = call("/explain?events=none&group=" + group + "&topic=" + name + "&partition=0&offset=" + offset, null);
        assertTrue(Instant.now().isBefore(deadline), "the time is over, and the record is " + (record.isEmpty() ? "not delivered" : record));
        return record.contains("\"state\":\"accepted\"");
    }

    /** Sends a POST, or a GET if json is null. */
    public String call(String path, String json) throws Exception {
        var request = HttpRequest.newBuilder(URI.create("http://" + admin + path)).header("Content-Type", "application/json");
        if (json != null) request.POST(HttpRequest.BodyPublishers.ofString(json));
        var answer = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
        assertTrue(answer.statusCode() < 300, answer.body());
        armed |= json != null && path.equals("/chaos");
        return answer.body();
    }
}
