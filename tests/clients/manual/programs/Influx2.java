import com.influxdb.client.InfluxDBClientFactory;
import com.influxdb.client.domain.WritePrecision;
import com.influxdb.exceptions.InfluxException;

/** Writes a point, and prints the error if that fails. */
public class Influx2 {
    public static void main(String[] arguments) {
        try (var client = InfluxDBClientFactory.create(arguments[0], "ann:secret".toCharArray(), "-", "weather")) {
            client.getWriteApiBlocking().writeRecord(WritePrecision.MS, "air temperature=4.5 1700000000250");
        } catch (InfluxException error) {
            System.out.println(error.getMessage());
        }
    }
}
