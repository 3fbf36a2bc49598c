import io.opentelemetry.sdk.autoconfigure.AutoConfiguredOpenTelemetrySdk;

/** Exports one counter with the settings in the environment. */
public class Otlp {
    public static void main(String[] arguments) {
        try (var sdk = AutoConfiguredOpenTelemetrySdk.initialize().getOpenTelemetrySdk()) {
            sdk.getMeter("test").counterBuilder("orders").build().add(42);
        }
    }
}
