import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.Arrays;
import java.util.stream.IntStream;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;

/** The events of Sources/Dataflow/Generator, with seed 1 and a millisecond between them, as Flink's internal rows. */
final class Events {
    private static final long SEED = 1, BASE_MILLIS = 1_767_225_600_000L, FIRST_ID = 1000;
    private static final double[] PRICES = IntStream.rangeClosed(0, 4096).mapToDouble(i -> 100 * Math.pow(10, 6.0 * i / 4096)).toArray();
    private static final byte[][] CHANNELS = words("Google,Facebook,Baidu,Apple"), STATES = words("AZ,CA,ID,OR,WA,WY"),
            FIRST_NAMES = words("Peter,Paul,Luke,John,Saul,Vicky,Kate,Julie,Sarah,Deiter,Walter"),
            LAST_NAMES = words("Shultz,Abrams,Spencer,White,Bartels,Walton,Smith,Jones,Noris"),
            CITIES = words("Phoenix,Los Angeles,San Francisco,Boise,Portland,Bend,Redmond,Seattle,Kent,Cheyenne");
    private static final byte[] SITE = "https://www.nexmark.com".getBytes(), PAGE = "/item.htm?query=1".getBytes(),
            CHANNEL = "channel-".getBytes(), CHANNEL_ID = "&channel_id=".getBytes(), DOMAIN = ".com".getBytes();

    private final ByteBuffer text = ByteBuffer.allocate(1024).order(ByteOrder.LITTLE_ENDIAN);
    private long state;
    /** The bytes of the event's texts so far. */
    private int size;

    RowData make(long number) {
        begin(SEED, number);
        size = 0;
        return number % 50 == 0 ? person(number) : number % 50 <= 3 ? auction(number) : bid(number);
    }

    private RowData bid(long number) {
        long group = number / 50, last = group * 3 + 2, oldest = Math.max(last - 100, 0), choice = next();
        long auction = (choice & 1) == 0 ? last / 100 * 100 : oldest + below(last - oldest + 11);
        long bidder = (choice & 6) != 0 ? group / 100 * 100 + 1 : anyPerson(group), price = price();
        boolean isHot = (choice & 8) == 0;
        int which = isHot ? (int) (choice >> 4 & 3) : below(10_000);
        var channel = take(isHot ? text.put(CHANNELS[which]) : text.put(CHANNEL).put(digits(which)));
        long own = state;
        begin(~SEED, isHot ? which + (1L << 32) : which);
        text.put(SITE);
        for (int part = 0; part < 3; part++) {
            text.put((byte) '/');
            letters(5);
        }
        text.put(PAGE);
        state = own;
        if (!isHot && below(10) > 0) text.put(CHANNEL_ID).put(digits(Math.abs((long) Integer.reverse(which))));
        return GenericRowData.of(auction + FIRST_ID, bidder + FIRST_ID, price, channel, take(text), time(number), extra(100 - 32));
    }

    private RowData auction(long number) {
        long group = number / 50, seller = (next() & 3) != 0 ? group / 100 * 100 : anyPerson(group);
        long initial = price(), reserve = initial + price();
        int micros = 1000 + below(2 * (100 * 50 / 3) * 1000);
        var expires = TimestampData.fromEpochMillis(BASE_MILLIS + number + micros / 1000, micros % 1000 * 1000);
        long category = 10 + below(5);
        int item = 3 + below(17), description = 3 + below(97);
        return GenericRowData.of(group * 3 + number % 50 - 1 + FIRST_ID, take(letters(item)), take(letters(description)), initial, reserve,
                time(number), expires, seller + FIRST_ID, category, extra(500 - 8 * 7 - size));
    }

    private RowData person(long number) {
        var name = take(text.put(pick(FIRST_NAMES)).put((byte) ' ').put(pick(LAST_NAMES)));
        letters(3 + below(5)).put((byte) '@');
        var email = take(letters(3 + below(3)).put(DOMAIN));
        for (int part = 0; part < 4; part++) (part > 0 ? text.put((byte) ' ') : text).put(digits(10_000 + below(10_000)), 1, 4);
        return GenericRowData.of(number / 50 + FIRST_ID, name, email, take(text), take(text.put(pick(CITIES))), take(text.put(pick(STATES))),
                time(number), extra(200 - 8 - size));
    }

    private void begin(long seed, long number) {
        state = seed + number * 0xD1342543DE82EF95L;
        state = next();
    }

    private long next() {
        long mixed = state += 0x9E3779B97F4A7C15L;
        mixed = (mixed ^ mixed >>> 30) * 0xBF58476D1CE4E5B9L;
        mixed = (mixed ^ mixed >>> 27) * 0x94D049BB133111EBL;
        return mixed ^ mixed >>> 31;
    }

    private int below(long bound) { return (int) ((next() >>> 32) * bound >>> 32); }

    private byte[] pick(byte[][] words) { return words[below(words.length)]; }

    private long anyPerson(long group) {
        long active = Math.min(group + 1, 1000);
        return group + 1 - active + below(active + 10);
    }

    private long price() {
        long word = next();
        int index = (int) (word >>> 52);
        return Math.round(PRICES[index] + (PRICES[index + 1] - PRICES[index]) * ((word >>> 20 & 0xFFFFFFFFL) * 0x1p-32));
    }

    private ByteBuffer letters(int count) {
        int end = text.position() + count;
        while (text.position() < end) {
            long word = next(), mask = 0x00FF00FF00FF00FFL;
            text.putLong(((word & mask) * 26 >>> 8 & mask | (word >>> 8 & mask) * 26 & ~mask) + 0x6161616161616161L);
        }
        return text.position(end);
    }

    private StringData extra(int average) {
        int spread = (average + 2) / 5;
        return take(letters(average - spread + below(2 * spread)));
    }

    /** Takes all that was written. */
    private StringData take(ByteBuffer written) {
        byte[] bytes = Arrays.copyOf(written.array(), written.position());
        size += bytes.length;
        written.clear();
        return StringData.fromBytes(bytes);
    }

    private static TimestampData time(long number) { return TimestampData.fromEpochMillis(BASE_MILLIS + number); }

    private static byte[] digits(long number) { return Long.toString(number).getBytes(); }

    private static byte[][] words(String list) { return Arrays.stream(list.split(",")).map(String::getBytes).toArray(byte[][]::new); }
}
