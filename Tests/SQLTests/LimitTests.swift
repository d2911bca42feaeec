import Dataflow
import SQL
import Testing

/// What a pipeline may have at most: beyond it, statements are refused with the number.
@Suite struct LimitTests {
    @Test func oneRelationTooManyIsRefused() throws {
        var catalog = Catalog()
        for number in 0..<CatalogState.relationsMax {
            let relation = Relation(
                name: "v\(number)", kind: .view, columns: [], node: nil, dependencies: [], statement: "",
                sequence: Int64(number))
            catalog.apply(Deployment(relation: relation, graph: Graph(nodes: [])))
        }
        #expect(catalog.ordered.map(\.sequence) == (0..<Int64(CatalogState.relationsMax)).map { $0 })
        func code() throws -> String? {
            let statement = try #require(try SQLCompiler.parse("CREATE VIEW more AS SELECT 1 AS one").first)
            do throws(SQLError) {
                _ = try SQLCompiler.bind(statement, catalog: catalog)
                return nil
            } catch {
                #expect(error.message.contains("\(CatalogState.relationsMax) relations"))
                return error.code.text
            }
        }
        #expect(try code() == "54000")
        catalog.remove(["v17"])
        #expect(try code() == nil)
    }

    private static let sources = """
        CREATE SOURCE edge (a bigint, b bigint, at timestamp);
        CREATE SOURCE item (id bigint, size bigint);
        """

    /// Each level of the recursion holds those below it. Work that doubles with a level would not end.
    @Test(
        .enabled(if: TestTier.isSecond, "it needs TEST_TIER=2"),
        arguments: [
            "edge.a = r.x", "edge.a = r.x OR edge.b = r.x + 1", "edge.at BETWEEN r.at - INTERVAL '1 minute' AND r.at",
        ])
    func manyLevelsOfJoinsAreBound(condition: String) throws {
        var pipeline = Pipeline()
        try pipeline.run(Self.sources)
        let view = """
            CREATE MATERIALIZED VIEW v AS WITH RECURSIVE r AS (
                SELECT b AS x, at, 1 AS level FROM edge WHERE a = 0
                UNION ALL
                SELECT edge.b, edge.at, level + 1 FROM edge JOIN r ON \(condition) JOIN item ON item.id = edge.b
                WHERE level < 40)
            SELECT * FROM r
            """
        #expect(pipeline.error(view) == nil)
    }

    /// A plan that doubled with each sub-query would not end, either.
    @Test(arguments: ["", "CREATE MATERIALIZED VIEW v AS "])
    func manySubqueriesAreBound(before: String) throws {
        var pipeline = Pipeline()
        try pipeline.run(Self.sources)
        let counts = (1...30).map {
            "(SELECT count(*) FROM edge WHERE a = item.id AND b > item.size + \($0)) AS c\($0)"
        }
        #expect(pipeline.error("\(before)SELECT id, \(counts.joined(separator: ", ")) FROM item") == nil)
    }
}
