import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.legacy.table.connector.source.SourceFunctionProvider;
import org.apache.flink.streaming.api.functions.sink.legacy.SinkFunction;
import org.apache.flink.streaming.api.functions.source.legacy.RichParallelSourceFunction;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.sink.legacy.SinkFunctionProvider;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.connector.source.LookupTableSource;
import org.apache.flink.table.connector.source.ScanTableSource;
import org.apache.flink.table.connector.source.lookup.LookupFunctionProvider;
import org.apache.flink.table.data.DecimalData;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.factories.DynamicTableSinkFactory;
import org.apache.flink.table.factories.DynamicTableSourceFactory;
import org.apache.flink.table.functions.LookupFunction;
import org.apache.flink.types.RowKind;

/** Flink's connector "nexmark": the tables person, auction, bid and side, and a sink with the checksum of BlackholeOutput.swift. */
public class Nexmark implements DynamicTableSourceFactory, DynamicTableSinkFactory {
    static { System.loadLibrary("hash"); }

    static native long hash(ByteBuffer bytes, int size, long seed);

    public String factoryIdentifier() { return "nexmark"; }
    public Set<ConfigOption<?>> requiredOptions() { return Set.of(); }
    public Set<ConfigOption<?>> optionalOptions() { return Set.of(); }

    public DynamicTableSource createDynamicTableSource(Context context) {
        return new Source(context.getObjectIdentifier().getObjectName(), Long.parseLong(context.getCatalogTable().getOptions().get("events")));
    }

    public DynamicTableSink createDynamicTableSink(Context context) {
        var types = context.getPhysicalRowDataType().getLogicalType().getChildren();
        var columns = IntStream.range(0, types.size()).mapToObj(index -> RowData.createFieldGetter(types.get(index), index)).toList();
        return new Sink(columns, context.getCatalogTable().getOptions().get("path"));
    }

    record Source(String table, long events) implements ScanTableSource, LookupTableSource {
        public ChangelogMode getChangelogMode() { return ChangelogMode.insertOnly(); }
        public ScanRuntimeProvider getScanRuntimeProvider(ScanContext context) { return SourceFunctionProvider.of(new Generator(table, events), true); }
        public LookupRuntimeProvider getLookupRuntimeProvider(LookupContext context) { return LookupFunctionProvider.of(new Side()); }
        public DynamicTableSource copy() { return this; }
        public String asSummaryString() { return table; }
    }

    static class Generator extends RichParallelSourceFunction<RowData> {
        /** The table's places among each 50 events. */
        private final int first, last;
        private final long count;

        Generator(String table, long count) {
            first = Map.of("person", 0, "auction", 1).getOrDefault(table, 4);
            last = Map.of("person", 0, "auction", 3).getOrDefault(table, 49);
            this.count = count;
        }

        public void run(SourceContext<RowData> out) {
            var task = getRuntimeContext().getTaskInfo();
            var events = new Events();
            for (long number = task.getIndexOfThisSubtask(), step = task.getNumberOfParallelSubtasks(); number < count; number += step) {
                if (number % 50 >= first && number % 50 <= last) out.collect(events.make(number));
            }
        }

        public void cancel() {}
    }

    public static class Side extends LookupFunction {
        private static final Map<Long, List<RowData>> ROWS = LongStream.range(0, 10_000).boxed().collect(
                Collectors.toMap(key -> key, key -> List.of(GenericRowData.of(key, StringData.fromBytes(("value " + key).getBytes())))));

        public Collection<RowData> lookup(RowData key) { return ROWS.get(key.getLong(0)); }
    }

    record Sink(List<RowData.FieldGetter> columns, String folder) implements DynamicTableSink {
        public ChangelogMode getChangelogMode(ChangelogMode wanted) { return ChangelogMode.all(); }
        public SinkRuntimeProvider getSinkRuntimeProvider(DynamicTableSink.Context context) { return SinkFunctionProvider.of(new Checksum(columns, folder)); }
        public DynamicTableSink copy() { return this; }
        public String asSummaryString() { return "checksum"; }
    }

    /** At its end, each task writes a file with its number of rows and their checksum. */
    static class Checksum implements SinkFunction<RowData> {
        private final List<RowData.FieldGetter> columns;
        private final String folder;
        private transient ByteBuffer bytes;
        private long rows, sum;

        Checksum(List<RowData.FieldGetter> columns, String folder) {
            this.columns = columns;
            this.folder = folder;
        }

        public void invoke(RowData row, SinkFunction.Context context) {
            if (bytes == null) bytes = ByteBuffer.allocateDirect(1024).order(ByteOrder.LITTLE_ENDIAN);
            long hash = 0, weight = row.getRowKind() == RowKind.INSERT || row.getRowKind() == RowKind.UPDATE_AFTER ? 1 : -1;
            for (var column : columns) hash = hash(bytes, encode(column.getFieldOrNull(row), bytes.clear()).position(), hash);
            rows += weight;
            sum += weight * hash;
        }

        private static ByteBuffer encode(Object value, ByteBuffer out) {
            if (value == null) return out.put((byte) -1);
            if (value instanceof Long number) return out.putLong(number);
            if (value instanceof Integer number) return out.putInt(number);
            if (value instanceof TimestampData time) return out.putLong(time.getMillisecond() * 1000 + time.getNanoOfMillisecond() / 1000);
            if (value instanceof DecimalData price) return out.putLong(price.toUnscaledLong()).putLong(0).putInt(price.scale());
            return out.put(((StringData) value).toBytes());
        }

        public void finish() throws Exception { Files.writeString(Files.createTempFile(Path.of(folder), "sum", ""), rows + " " + sum); }
    }
}
