import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** Broker plugins that imitate managed services; see secured_kafka.py. */
public class SecuredKafkaPlugins {
  /** Refuses tuning for topics named managed-*, and unlimited retention for strict-*. */
  public static class Policy implements CreateTopicPolicy {
    public void configure(Map<String, ?> settings) {}

    public void close() {}

    public void validate(RequestMetadata request) {
      List<String> refused = List.of();
      if (request.topic().startsWith("managed-")) {
        refused = List.of("segment.bytes", "unclean.leader.election.enable");
      } else if (request.topic().startsWith("strict-")) {
        refused = List.of("retention.ms");
      }
      for (String name : refused) {
        if (request.configs().containsKey(name)) {
          throw new PolicyViolationException(name + " may not be set");
        }
      }
    }
  }

  /** Accepts a token with the form of MSK IAM's for one access key; the signature is not checked. */
  public static class MskValidator implements AuthenticateCallbackHandler {
    public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> jaas) {}

    public void close() {}

    public void handle(Callback[] callbacks) {
      for (Callback callback : callbacks) {
        if (callback instanceof OAuthBearerValidatorCallback validator) {
          String value = validator.tokenValue();
          String url = new String(Base64.getUrlDecoder().decode(value), StandardCharsets.UTF_8);
          if (url.startsWith("https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect")
              && url.contains("X-Amz-Credential=testing%2F")
              && url.contains("X-Amz-Signature=")) {
            long expiresMs = System.currentTimeMillis() + 900_000;
            validator.token(new Token(value, Set.of(), expiresMs, "admin", null));
          } else {
            validator.error("invalid_token", null, null);
          }
        }
      }
    }
  }

  record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
      implements OAuthBearerToken {}
}
