import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.FormatDescriptor;
import org.apache.flink.table.api.TableDescriptor;
import org.apache.flink.table.api.TableEnvironment;

/**
 * Runs jobs on the Flink cluster of FLINK_CONF_DIR, each to its end, and prints "finished" and its id.
 *
 * <p>Each line of the input is a job, with tabs between its parts: a folder, statements, and a query. The query's changes are
 * written to the folder. If that part is empty, they go nowhere. With "nexmark:" before the folder, only their checksum is
 * written. A statement "SET key=value" changes a setting for the job.
 */
public class Submit {
    public static void main(String[] arguments) {
        try (var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            for (String line; (line = input.readLine()) != null; ) System.out.println("finished " + run(line.split("\t")));
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static String run(String[] parts) throws Exception {
        var configuration = GlobalConfiguration.loadConfiguration();
        var flink = TableEnvironment.create(EnvironmentSettings.newInstance().withConfiguration(configuration).build());
        for (int part = 1; part < parts.length - 1; part++) {
            if (parts[part].startsWith("SET ")) {
                var setting = parts[part].substring(4).split("=", 2);
                flink.getConfig().set(setting[0], setting[1]);
            } else {
                flink.executeSql(parts[part]);
            }
        }
        var changes = FormatDescriptor.forFormat("debezium-json").option("encode.decimal-as-plain-number", "true").build();
        var sink = parts[0].isEmpty()
                ? TableDescriptor.forConnector("blackhole")
                : parts[0].startsWith("nexmark:")
                ? TableDescriptor.forConnector("nexmark").option("path", parts[0].split(":", 2)[1])
                : TableDescriptor.forConnector("filesystem").option("path", "file://" + parts[0]).format(changes);
        var result = flink.sqlQuery(parts[parts.length - 1]).executeInsert(sink.build());
        result.await();
        return result.getJobClient().orElseThrow().getJobID().toString();
    }
}
