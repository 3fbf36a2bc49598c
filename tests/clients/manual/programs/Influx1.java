import java.time.Instant;
import java.util.concurrent.TimeUnit;
import okhttp3.OkHttpClient;
import org.influxdb.InfluxDB;
import org.influxdb.InfluxDBException;
import org.influxdb.InfluxDBFactory;
import org.influxdb.annotation.Column;
import org.influxdb.annotation.Measurement;
import org.influxdb.dto.Point;
import org.influxdb.dto.Query;
import org.influxdb.impl.InfluxDBResultMapper;

/** Writes a point, and maps it to an object in each response format. Prints each error. */
public class Influx1 {
    @Measurement(name = "air")
    public static class Air {
        @Column(name = "time") Instant time;
        @Column(name = "temperature") Double temperature;
    }

    public static void main(String[] arguments) {
        for (var format : InfluxDB.ResponseFormat.values()) {
            try (var client = InfluxDBFactory.connect(arguments[0], "ann", "secret", new OkHttpClient.Builder(), format)) {
                client.write("weather", "", Point.measurement("air").time(1700000000250L, TimeUnit.MILLISECONDS)
                    .addField("temperature", 4.5).addField("count", 5000000000L).build());
                var result = client.query(new Query("SELECT * FROM air", "weather"), TimeUnit.MILLISECONDS);
                for (var air : new InfluxDBResultMapper().toPOJO(result, Air.class)) {
                    System.out.println(format + ": " + air.time + " " + air.temperature);
                }
            } catch (InfluxDBException error) {
                System.out.println(format + ": " + error.getMessage());
            }
        }
        System.exit(0);
    }
}
