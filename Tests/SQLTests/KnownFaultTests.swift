import Actors
import Connectors
import Dataflow
import Releases
import SQL
import Testing

/// The faults of releases whose data the compatibility tests lack. Each test turns today's plan into that release's plan.
struct KnownFaultTests {
    private var pipeline = Pipeline()

    init() throws {
        try pipeline.run(
            """
            CREATE TABLE sales (id int, amount int, place vector(2), at timestamp, paid timestamptz)
                WITH (event_time = 'at', lateness = '1 minute');
            CREATE TABLE refunds (id int, at timestamp) WITH (event_time = 'at', lateness = '1 minute');
            CREATE TABLE carts (shop text, customer text, PRIMARY KEY (shop, customer));
            """)
    }

    /// Creates the relation `v` with changed operators, as an earlier release would have stored it.
    private func stored(_ statement: String, zone: String? = nil, _ change: (inout OperatorKind) -> Void = { _ in })
        throws -> Catalog
    {
        var trial = pipeline
        guard case .create(var deployment, _)? = try trial.run(statement).last else {
            throw SQLError(code: .internalError, message: "\(statement) creates nothing")
        }
        for place in deployment.graph.nodes.indices { change(&deployment.graph.nodes[place].kind) }
        deployment.relation.zone = zone
        var catalog = pipeline.catalog
        catalog.apply(deployment)
        return catalog
    }

    /// The faults for which the node would compute `v` again.
    private func faults(in catalog: Catalog) throws -> [KnownFault] {
        guard let outdated = catalog.state.outdated.first(where: { $0.relation.name == "v" }) else { return [] }
        return try outdated.isRight(catalog, ConnectorRegistry.shared.descriptions) ? [] : outdated.faults
    }

    @Test(arguments: [("Europe/Berlin", true), (nil, false)] as [(String?, Bool)])
    func aFrameOfDaysIsWrongOnlyOutsideUTC(zone: String?, isWrong: Bool) throws {
        let view = """
            CREATE MATERIALIZED VIEW v AS
            SELECT id, count(*) OVER (ORDER BY paid RANGE INTERVAL '1 day' PRECEDING) FROM sales
            """
        let zoned = try stored(view, zone: zone) { kind in
            guard case .over(var over) = kind else { return }
            for place in over.calls.indices { over.calls[place].frame.zone = zone }
            kind = .over(over)
        }
        let found = try faults(in: stored(view, zone: zone))
        #expect(found == (isWrong ? [.rangeFrameInUTC] : []))
        #expect(try faults(in: zoned).isEmpty)
    }

    @Test func aVectorWithoutItsBracketsIsWrong() throws {
        let view = "CREATE MATERIALIZED VIEW v AS SELECT place::text FROM sales"
        var plain = pipeline
        guard
            case .create(let asArray, _)? = try plain.run(view.replacing("place::text", with: "place::real[]::text"))
                .last,
            let cast = asArray.graph.nodes.first(where: { !$0.kind.expressions.isEmpty })
        else { throw SQLError(code: .internalError, message: "the view has no cast") }
        let old = try stored(view) { kind in if !kind.expressions.isEmpty { kind = cast.kind } }
        #expect(try faults(in: old) == [.vectorWithBraces])
        #expect(try faults(in: stored(view)).isEmpty)
    }

    @Test(arguments: [("sales", [KnownFault.lookupAfterRestart]), ("shops", []), ("refunds", []), ("v", [])])
    mutating func onlyASinkOfTheEventsHasMisledALookup(input: String, expected: [KnownFault]) throws {
        try pipeline.run(
            """
            CREATE TABLE shops (id int PRIMARY KEY, city text);
            CREATE MATERIALIZED VIEW v AS
            SELECT h.city FROM sales s JOIN shops FOR SYSTEM_TIME AS OF s._append_time h ON h.id = s.id;
            CREATE SINK export FROM \(input) WITH (connector = 'blackhole')
            """)
        #expect(try faults(in: pipeline.catalog) == expected)
    }

    @Test mutating func onlyAJoinWithAViewMayLackOldPairs() throws {
        try pipeline.run("CREATE MATERIALIZED VIEW large AS SELECT id, at FROM sales WHERE amount > 9")
        for (input, expected) in [("large", [KnownFault.joinWithoutOldPairs]), ("sales", [])] {
            let catalog = try stored(
                """
                CREATE MATERIALIZED VIEW v AS SELECT s.id FROM \(input) s
                JOIN refunds r ON r.id = s.id AND r.at BETWEEN s.at AND s.at + INTERVAL '1 hour'
                """)
            #expect(try faults(in: catalog) == expected)
        }
    }

    @Test(arguments: [("cart:{shop}-{customer}", true), ("cart:{shop}:{customer}", false)])
    func onlyKeysWithOtherSeparatorsThanColonsAreWrittenAgain(key: String, isWrong: Bool) throws {
        let sink = "CREATE SINK v FROM carts WITH (connector = 'redis', host = '127.0.0.1', key = '\(key)')"
        let old = try stored(sink) { kind in
            guard case .sink(var own) = kind else { return }
            own.options["escaped"] = nil
            kind = .sink(own)
        }
        #expect(try faults(in: old) == (isWrong ? [.unescapedKeys] : []))
        #expect(try faults(in: stored(sink)).isEmpty)
    }
}
