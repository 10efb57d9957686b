import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

/** Tests the consumer with faults. This needs ackproxy in the PATH, and no Kafka cluster. */
class SurvivesTest {
    @Test
    void survives() throws Exception {
        Process trial = new ProcessBuilder("ackproxy", "chaos", "test", "all", "--strict", "--",
                "java", "-cp", System.getProperty("java.class.path"), "Consumer", "{bootstrap}").redirectErrorStream(true).start();
        String account = new String(trial.getInputStream().readAllBytes());
        assertEquals(0, trial.waitFor(), account);
    }
}
