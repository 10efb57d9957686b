import java.net.URI;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;

/** Stands in for Amazon MSK. It checks what a token is for and when it expires, but not its signature. The user is the access key id. */
public class IamValidator implements AuthenticateCallbackHandler {
    record Token(String value, String principalName, Long startTimeMs, long lifetimeMs, Set<String> scope) implements OAuthBearerToken {}

    @Override
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
        for (Callback callback : callbacks) {
            if (!(callback instanceof OAuthBearerValidatorCallback login)) throw new UnsupportedCallbackException(callback);
            URI url = URI.create(new String(Base64.getUrlDecoder().decode(login.tokenValue()), StandardCharsets.UTF_8));
            Map<String, String> query = new HashMap<>();
            for (String pair : url.getRawQuery().split("&")) {
                String[] parts = pair.split("=", 2);
                query.put(parts[0], URLDecoder.decode(parts[1], StandardCharsets.UTF_8));
            }
            long signed = OffsetDateTime.parse(query.get("X-Amz-Date"), DateTimeFormatter.ofPattern("yyyyMMdd'T'HHmmssX")).toInstant().toEpochMilli();
            long expires = signed + 1000 * Long.parseLong(query.get("X-Amz-Expires"));
            boolean forKafka = url.getHost().equals("kafka.eu-west-1.amazonaws.com") && "kafka-cluster:Connect".equals(query.get("Action"));
            if (!forKafka || expires <= System.currentTimeMillis()) {
                login.error("invalid_token", null, null);
                continue;
            }
            String key = query.get("X-Amz-Credential").split("/")[0];
            System.out.println("login of " + key + " until " + expires);
            login.token(new Token(login.tokenValue(), key, signed, expires, Set.of()));
        }
    }

    @Override
    public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

    @Override
    public void close() {}
}
