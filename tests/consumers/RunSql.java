// Runs a file of SQL statements on a Flink cluster inside this process.

import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

public class RunSql {
    public static void main(String[] args) throws Exception {
        var settings = new Configuration();
        settings.setString("parallelism.default", "1");
        for (var part : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
            settings.setString(part, "127.0.0.1");
        }
        var tables = TableEnvironment.create(settings);
        for (var statement : Files.readString(Path.of(args[0])).strip().split(";")) {
            tables.executeSql(statement).await();
        }
    }
}
