// A small shop through JDBC: java -cp postgresql.jar Shop.java URL. It throws at the first wrong answer.

import java.io.StringReader;
import java.io.StringWriter;
import java.math.BigDecimal;
import java.sql.*;
import java.time.OffsetDateTime;
import java.util.*;
import java.util.concurrent.*;
import org.postgresql.PGConnection;
import org.postgresql.copy.CopyManager;
import org.postgresql.util.PSQLException;

public class Shop {
    static final OffsetDateTime PLACED = OffsetDateTime.parse("2026-03-29T01:30:00.123456Z");

    static void same(Object wanted, Object found) {
        if (!Objects.equals(wanted, found)) throw new AssertionError("wanted " + wanted + ", but found " + found);
    }

    /** The rows, each as its columns with blanks between them. */
    static List<String> lines(ResultSet rows, String... columns) throws SQLException {
        List<String> lines = new ArrayList<>();
        while (rows.next()) {
            StringJoiner line = new StringJoiner(" ");
            for (String column : columns) line.add(rows.getString(column));
            lines.add(line.toString());
        }
        return lines;
    }

    static PSQLException refusal(Statement statement, String text) throws SQLException {
        try {
            statement.execute(text);
        } catch (PSQLException error) {
            return error;
        }
        throw new AssertionError("not refused: " + text);
    }

    static void write(Connection db) throws Exception {
        db.setAutoCommit(false);
        db.createStatement().execute("CREATE TABLE orders (id serial PRIMARY KEY, customer varchar(20) NOT NULL, amount numeric(10,2),"
            + " placed timestamptz, tags text[], code uuid, picture bytea)");
        PreparedStatement insert = db.prepareStatement(
            "INSERT INTO orders (customer, amount, placed, tags, code, picture) VALUES (?, ?, ?, ?, ?, ?)", new String[] {"id"});
        for (int number = 1; number <= 100; number++) {
            insert.setString(1, number % 2 == 0 ? "ada" : "bo\u00e9");
            insert.setBigDecimal(2, BigDecimal.valueOf(number * 25L, 2));
            insert.setObject(3, PLACED);
            insert.setArray(4, db.createArrayOf("text", new String[] {"a b", null}));
            insert.setObject(5, new UUID(0, number));
            insert.setBytes(6, new byte[] {0, (byte) number});
            insert.addBatch();
        }
        same(100, Arrays.stream(insert.executeBatch()).sum());
        same(100, new HashSet<>(lines(insert.getGeneratedKeys(), "id")).size());
        db.commit();
        Savepoint before = db.setSavepoint();
        same(100, db.createStatement().executeUpdate("DELETE FROM orders"));
        db.rollback(before);
        same(50, db.createStatement().executeUpdate("UPDATE orders SET amount = amount + 1 WHERE customer = 'ada'"));
        db.commit();
        db.setAutoCommit(true);
        db.createStatement().execute("CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total FROM orders GROUP BY customer");
    }

    static void read(Connection db) throws Exception {
        // From the fifth time on, the driver names the statement and asks for binary values.
        PreparedStatement find = db.prepareStatement("SELECT * FROM orders WHERE code = ?");
        for (int number = 1; number < 20; number += 2) {
            find.setObject(1, new UUID(0, number));
            ResultSet row = find.executeQuery();
            same(true, row.next());
            same("bo\u00e9", row.getString("customer"));
            same(BigDecimal.valueOf(number * 25L, 2), row.getBigDecimal("amount"));
            same(PLACED, row.getObject("placed", OffsetDateTime.class));
            same(Arrays.asList("a b", null), Arrays.asList((String[]) row.getArray("tags").getArray()));
            same((byte) number, row.getBytes("picture")[1]);
            ResultSetMetaData shape = row.getMetaData();
            same("varchar 20 10 2", shape.getColumnTypeName(2) + " " + shape.getPrecision(2) + " " + shape.getPrecision(3) + " " + shape.getScale(3));
        }
        same(List.of("ada 687.50", "bo\u00e9 625.00"),
            lines(db.createStatement().executeQuery("SELECT * FROM revenue ORDER BY customer"), "customer", "total"));
        db.setAutoCommit(false);
        Statement paged = db.createStatement();
        paged.setFetchSize(7);
        same(100, lines(paged.executeQuery("SELECT id FROM orders"), "id").size());
        db.setAutoCommit(true);
    }

    static void describe(DatabaseMetaData catalogue) throws Exception {
        same("PostgreSQL", catalogue.getDatabaseProductName());
        same(true, lines(catalogue.getSchemas(), "TABLE_SCHEM").contains("public"));
        same(List.of("revenue MATERIALIZED VIEW", "orders TABLE"),
            lines(catalogue.getTables(null, "public", "%", new String[] {"TABLE", "MATERIALIZED VIEW"}), "TABLE_NAME", "TABLE_TYPE"));
        same(List.of("id serial NO", "customer varchar NO", "amount numeric YES", "placed timestamptz YES", "tags _text YES", "code uuid YES",
            "picture bytea YES"), lines(catalogue.getColumns(null, "public", "orders", "%"), "COLUMN_NAME", "TYPE_NAME", "IS_NULLABLE"));
        same(List.of("id orders_pkey"), lines(catalogue.getPrimaryKeys(null, "public", "orders"), "COLUMN_NAME", "PK_NAME"));
        same(List.of("orders_pkey id"), lines(catalogue.getIndexInfo(null, "public", "orders", false, true), "INDEX_NAME", "COLUMN_NAME"));
        same(List.of(), lines(catalogue.getImportedKeys(null, "public", "orders"), "FK_NAME"));
        same(true, lines(catalogue.getTypeInfo(), "TYPE_NAME").contains("int8"));
    }

    static void copy(Connection db) throws Exception {
        CopyManager copy = db.unwrap(PGConnection.class).getCopyAPI();
        same(2L, copy.copyIn("COPY orders (customer, amount) FROM STDIN (FORMAT csv)", new StringReader("cy,1\n\"c,y\",2\n")));
        StringWriter out = new StringWriter();
        copy.copyOut("COPY (SELECT customer, amount FROM orders WHERE code IS NULL ORDER BY 2) TO STDOUT", out);
        same("cy\t1.00\nc,y\t2.00\n", out.toString());
    }

    static void fail(Connection db) throws Exception {
        Statement statement = db.createStatement();
        PSQLException error = refusal(statement, "SELECT amont FROM orders");
        same("42703 8", error.getSQLState() + " " + error.getServerErrorMessage().getPosition());
        FutureTask<PSQLException> sleeping = new FutureTask<>(() -> refusal(statement, "SELECT pg_sleep(600)"));
        Thread sleeper = new Thread(sleeping);
        // A cancel that comes before its statement does nothing, so it is sent until one hits.
        for (sleeper.start(); sleeper.isAlive(); sleeper.join(200)) db.unwrap(PGConnection.class).cancelQuery();
        same("57014", sleeping.get().getSQLState());
        same(true, db.isValid(0));
    }

    public static void main(String[] arguments) throws Exception {
        TimeZone.setDefault(TimeZone.getTimeZone("Europe/Berlin"));
        try (Connection db = DriverManager.getConnection(arguments[0])) {
            write(db);
            read(db);
            describe(db.getMetaData());
            copy(db);
            fail(db);
        }
        System.out.println("done");
    }
}
