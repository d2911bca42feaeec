internal import Actors
internal import Dataflow
internal import Reading

/// The statement `VERIFY` checks that a sink's target has the rows that it should have. This extension scans a sink's
/// keys in Redis for that, and repairs the differences. Keys and values are compared as Redis stores them, because they
/// cannot be turned back into rows. A Redis hash is compared as a JSON object.
extension RedisConnector: ComparingConnector {
    /// About how many keys one request has.
    private static let pageKeys: Int = 1_000

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry)
        async throws(ConnectorError) -> any RemoteSide
    {
        let format: any RecordFormat = sink.format(in: registry)
        guard ["json", "csv", "raw"].contains(format.description.name) else {
            throw ConnectorError(
                "values in the format \"\(format.description.name)\" cannot be compared", isFinal: true)
        }
        let (commands, access): (RedisCommands, BrokerAccess)
        do {
            commands = try RedisCommands(sink.options, columns: sink.columns, key: sink.key, format: format)
            access = try BrokerAccess(options, outbound, port: 6379, tlsPort: 6379)
        } catch { throw ConnectorError("\(error)", isFinal: true) }
        if let collision: String = commands.collision { throw ConnectorError(collision, isFinal: true) }
        let link: RedisLink = try await access.connect { (access) async throws(ConnectorError) in
            try await RedisLink(access)
        }
        var side: ScannedSide = ScannedSide(key: [0]) { visit async throws(ConnectorError) in
            try await Self.scan(link, commands, marker: sink.options["marker"], visit)
        }
        side.columns = TextPairs.columns("key", "value")
        side.projection = { Self.pairs(of: $0, sink, commands) }
        if commands.expiry != nil { side.mayLack = "keys expire, so missing keys are not reported as differences" }
        if sink.options["prefix"] == nil {
            side.mayHaveMore = "the sink has no prefix, so only the keys of its own rows are compared"
        }
        side.applyRepair = { differences, _ async throws(ConnectorError) in
            try await Self.applyRepair(differences, link, commands)
        }
        return side
    }

    private static func pairs(of rows: [Delta], _ sink: SinkDefinition, _ commands: RedisCommands) -> [Delta] {
        var output: FormatOutput = FormatOutput(
            columns: sink.columns, key: commands.key.columns, hasRemovals: false, isMessages: true)
        output.options = OptionValues(sink.name, sink.options, commands.description.output?.options ?? [])
        let writer: (any RowWriter)? = commands.writer(output)
        return rows.flatMap { delta in
            let pairs: TextPairs = TextPairs()
            for row in 0..<delta.count {
                var bytes: [UInt8] = []
                writer?.append(delta.columns, row: row, isRemoved: false, to: &bytes)
                guard
                    let words: [[UInt8]] = words(of: bytes.dropFirst()).first(where: { $0[0].last == UInt8(ascii: "T") }
                    )
                else { continue }
                pairs.add(words[1], commands.isHash ? object(Array(words[2...])) : words[2])
            }
            return pairs.finish()
        }
    }

    /// Reads back what ``RedisCommands`` has written. Only `SET` and `HSET` end with a T.
    private static func words(of commands: ArraySlice<UInt8>) -> [[[UInt8]]] {
        var (rest, found): (ArraySlice<UInt8>, [[[UInt8]]]) = (commands, [])
        func take(_ count: Int) -> ArraySlice<UInt8> {
            defer { rest = rest.dropFirst(count + 2) }
            return rest.prefix(count)
        }
        func number() -> Int { take(rest.prefix { $0 != 0x0D }.count).dropFirst().reduce(0) { $0 * 10 + Int($1 & 15) } }
        while !rest.isEmpty { found.append((0..<number()).map { _ in Array(take(number())) }) }
        return found
    }

    private static func object(_ fields: [[UInt8]]) -> [UInt8] {
        var text: [UInt8] = []
        for index in stride(from: 0, to: fields.count - 1, by: 2).sorted(by: {
            fields[$0].lexicographicallyPrecedes(fields[$1])
        }) {
            text.append(UInt8(ascii: text.isEmpty ? "{" : ","))
            fields[index].withUnsafeBufferPointer { JSONFormat.appendString($0, to: &text) }
            text.append(UInt8(ascii: ":"))
            fields[index + 1].withUnsafeBufferPointer { JSONFormat.appendString($0, to: &text) }
        }
        return text + [UInt8(ascii: "}")]
    }

    private static func scan(_ link: RedisLink, _ commands: RedisCommands, marker: String?, _ visit: ScannedSide.Visit)
        async throws(ConnectorError)
    {
        let pattern: [UInt8] = commands.key.chunks.flatMap { chunk -> [UInt8] in
            guard case .text(let text) = chunk else { return [UInt8(ascii: "*")] }
            return text.flatMap { [UInt8(ascii: "\\"), $0] }
        }
        let rest: [[UInt8]] =
            ["COUNT", "\(pageKeys)", "TYPE", commands.isHash ? "hash" : "string", "MATCH"].map { Array($0.utf8) } + [
                pattern
            ]
        var cursor: [UInt8] = [0x30]
        repeat {
            let page: [[UInt8]] = try await link.answers(to: [[Array("SCAN".utf8), cursor] + rest]).first ?? []
            cursor = page.first ?? [0x30]
            let keys: [[UInt8]] = page.dropFirst().filter {
                !$0.starts(with: "_dataprism:".utf8) && marker?.utf8.elementsEqual($0) != true
            }
            let values: [[[UInt8]]] = try await link.answers(
                to: keys.map { [Array((commands.isHash ? "HGETALL" : "GET").utf8), $0] })
            let pairs: TextPairs = TextPairs()
            for (key, value) in zip(keys, values) where !value.isEmpty {
                pairs.add(key, commands.isHash ? object(value) : value[0])
            }
            visit(pairs.finish(), .init())
        } while cursor != [0x30]
    }

    private static func applyRepair(_ differences: [Delta], _ link: RedisLink, _ commands: RedisCommands)
        async throws(ConnectorError)
    {
        var all: [[[UInt8]]] = []
        func add(_ name: String, _ arguments: [[UInt8]] = []) { all.append([Array(name.utf8)] + arguments) }
        add("MULTI")
        for (key, value) in TextPairs.wanted(by: differences) {
            add("DEL", [key])
            guard let value else { continue }
            if commands.isHash {
                let fields: [String: String] = try StoredJSON.value(value) ?? [:]
                add("HSET", [key] + fields.flatMap { [Array($0.utf8), Array($1.utf8)] })
            } else {
                add("SET", [key, value])
            }
            if let expiry: [UInt8] = commands.expiry { add("PEXPIRE", [key, expiry]) }
        }
        add("EXEC")
        _ = try await link.answers(to: all)
    }
}
