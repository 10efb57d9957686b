import static org.junit.jupiter.api.Assertions.*;

import java.net.URI;
import java.net.http.*;
import java.time.Instant;
import java.util.UUID;
import org.junit.jupiter.api.extension.*;

/** Gives each test a broker and a proxy for faults. It needs ackproxy in the PATH. KAFKA_UPSTREAM names real brokers. */
public class Ackproxy implements BeforeEachCallback, AfterEachCallback {
    public String bootstrap, admin;
    public String name; // of the topic and of the share group
    private final HttpClient http = HttpClient.newHttpClient();
    private Process process;
    private Instant deadline;

    @Override
    public void beforeEach(ExtensionContext context) throws Exception {
        name = "test-" + UUID.randomUUID();
        process = new ProcessBuilder("ackproxy", "chaos", "serve", "--until-stdin-closes", "--topic", name, "--group", name,
                "--upstream=" + System.getenv().getOrDefault("KAFKA_UPSTREAM", "")).start();
        String ready = process.inputReader().readLine();
        if (ready == null) fail(new String(process.getErrorStream().readAllBytes()));
        bootstrap = ready.replaceAll(".*\"bootstrap\":\"([^\"]+)\".*", "$1");
        admin = ready.replaceAll(".*\"admin\":\"([^\"]+)\".*", "$1");
        deadline = Instant.now().plusSeconds(120);
    }

    @Override
    public void afterEach(ExtensionContext context) throws Exception {
        if (admin == null) return; // the start has failed
        try (var stopsAckproxy = process.getOutputStream()) {
            call("/chaos/struck?scenario=latest", null); // a test in which no fault has struck must not pass
        }
    }

    /** With the phase "response", the broker applies the acknowledgement although the consumer gets the error. */
    public void failNextAcknowledgement(String error, String phase) throws Exception {
        String armed = call("/chaos", "{\"error\": \"%s\", \"phase\": \"%s\", \"times\": 1}".formatted(error, phase));
        assertFalse(armed.contains("\"warnings\""), armed);
    }

    /** Tells whether the broker has applied an Accept. It fails once the test has run for two minutes. */
    public boolean accepted(long offset) throws Exception {
        String record = call("/explain?events=none&group=" + name + "&topic=" + name + "&partition=0&offset=" + offset, null);
        assertTrue(Instant.now().isBefore(deadline), "the time is over, and the record is " + (record.isEmpty() ? "not delivered" : record));
        return record.contains("\"state\":\"accepted\"");
    }

    /** Sends a POST, or a GET if json is null. */
    public String call(String path, String json) throws Exception {
        var request = HttpRequest.newBuilder(URI.create("http://" + admin + path)).header("Content-Type", "application/json");
        if (json != null) request.POST(HttpRequest.BodyPublishers.ofString(json));
        var answer = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
        assertTrue(answer.statusCode() < 300, answer.body());
        return answer.body();
    }
}
