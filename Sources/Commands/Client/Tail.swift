internal import ArgumentParser
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation
internal import NIOCore
internal import NIOHTTP1
internal import SQL

/// Follows a relation for `dataprism tail`, and prints its changes. It subscribes to the relation if the node allows
/// that. Otherwise it polls: it asks for new records, or fetches all rows and compares them with the previous ones.
final class Tail {
    private let name: String
    private let relation: String
    private let node: NodeClient
    private let count: Int
    private var lines: ChangeLines
    /// Whether the first rows are shown, and whether the node has been away since the last answer.
    private var (hasBegun, isAway): (Bool, Bool) = (false, false)

    /// `epoch` is the pipeline's step at which the first rows were read, so only later changes are printed. `token`
    /// says where the subscription resumes.
    private var (epoch, token): (Int64, String) = (0, "")
    /// The last offset that was seen in each partition. The partitions that are missing here have nothing new up to the
    /// time `since`.
    private var offsets: [Int: Int64] = [:]
    private var since: String?
    /// How often each row occurred in the previous answer.
    private var present: [Substring: Int] = [:]

    static let rowsMax: Int = 100_000
    private static let pageRows: Int = 10_000
    private static let places: String = "_partition AS _p, _offset AS _o, _append_time AS _t, *"

    init(_ given: String, on node: NodeClient, count: Int, json: Bool) {
        name = String(given.trimmingPrefix("public."))
        (self.node, self.count, lines) = (node, count, ChangeLines(json: json))
        relation = name.split(separator: ".").map { SQLText.identifier(String($0)) }.joined(separator: ".")
    }

    func run(follows: Bool) async throws {
        // This reports a wrong name or a missing right.
        _ = try await ask("SELECT * FROM \(relation) LIMIT 0")
        let probe: String = "SELECT \(Self.places) FROM \(relation) LIMIT 0"
        let hasOffsets: Bool = try await node.request("POST", "/sql", body: probe).status == 200
        guard follows else { return try await showFirst(hasOffsets) }
        var subscribes: Bool = true
        while true {
            let began: ContinuousClock.Instant = .now
            do {
                if subscribes {
                    subscribes = try await subscribe(hasOffsets)
                    if !subscribes { continue }
                } else if !hasOffsets {
                    try await compare()
                } else if !hasBegun {
                    try await showFirst(hasOffsets)
                } else if try await showNewRecords() {
                    continue
                }
            } catch let failure as CommandFailure where failure.mayPass {
                if !exchange(&isAway, with: true) { complain("trying again: \(failure)") }
            }
            // The pause makes sure that a costly query takes at most a fifth of the time.
            try await Task.sleep(for: max(.milliseconds(300), subscribes || isAway ? .zero : (.now - began) * 4))
        }
    }

    private func ask(_ query: String) async throws -> (rows: [Substring], columns: [String], epoch: Int64) {
        let answer: NodeClient.Answer = try await node.request("POST", "/sql", body: query).checked(
            hidingPosition: true)
        isAway = false
        let columns: [Substring] = answer.headers["dataprism-columns"]?.split(separator: ",") ?? []
        return (
            answer.body.utf8.split(separator: 0x0A).map(Substring.init), columns.compactMap(\.removingPercentEncoding),
            answer.headers["dataprism-epoch"].flatMap { Int64($0) } ?? 0
        )
    }

    private func showFirst(_ hasOffsets: Bool) async throws {
        let order: String = hasOffsets ? "ORDER BY _t DESC, _p DESC, _o DESC" : ""
        let found = try await ask(
            "SELECT \(hasOffsets ? Self.places : "*") FROM \(relation) \(order) LIMIT \(count + 1)")
        since = found.rows.first.flatMap { OrderedRow($0)?["_t"] }
        (epoch, hasBegun) = (found.epoch, true)
        guard hasOffsets else { return try showSome(found.rows, found.columns) }
        try lines.show(take(found.rows).suffix(count), columns: Array(found.columns.dropFirst(3)))
    }

    private func showSome(_ rows: [Substring], _ columns: [String]) throws {
        try lines.show(rows.prefix(count).sorted().map { (1, $0) }, columns: columns)
        if rows.count > count, count > 0 { complain("(it has more rows; -n shows them)") }
    }

    // MARK: Subscribing

    /// Prints changes until the node ends the subscription. Returns false if the relation cannot be subscribed to.
    private func subscribe(_ hasOffsets: Bool) async throws -> Bool {
        let path: String = "/views/\(NodeClient.escaped(name))/changes?rows=false&after=\(NodeClient.escaped(token))"
        return try await node.exchange("GET", path) { response in
            if response.status == .notFound, !hasBegun { return false }
            if response.status == .unprocessableEntity, !token.isEmpty {
                token = ""
                complain("(the node no longer knows the changes that came meanwhile)")
                return true
            }
            if response.status != .ok { _ = try await NodeClient.Answer(response).checked() }
            if !hasBegun { try await showFirst(hasOffsets) }
            isAway = false
            var (pending, event): ([UInt8], [String]) = ([], [])
            for try await part in response.body {
                pending += part.readableBytesView
                let all: [ArraySlice<UInt8>] = pending.split(separator: 0x0A, omittingEmptySubsequences: false)
                for line in all.dropLast() {
                    if line.isEmpty {
                        try show(exchange(&event, with: []))
                    } else {
                        event.append(String(decoding: line, as: UTF8.self))
                    }
                }
                pending = Array(all.last ?? [])
            }
            return true
        }
    }

    /// Prints the changes of one server-sent event. Each line of the event's data has one change.
    private func show(_ event: [String]) throws {
        let data: [Substring] = event.filter { $0.hasPrefix("data: ") }.map { $0.dropFirst("data: ".count) }
        // If the error is permanent, the next attempt to subscribe is refused with the reason.
        guard !event.contains("event: error") else { return complain(NodeClient.message(data.joined())) }
        // An event's JSON spans several lines, and its first member is the epoch.
        let head: OrderedRow? = data.first.flatMap { OrderedRow($0.prefix { $0 != "," } + "}") }
        let number: Int64 = head?["epoch"].flatMap { Int64($0) } ?? 0
        let changes: [ChangeLines.Change] = data.compactMap { line in
            guard number > epoch, let start: Substring.Index = line.firstRange(of: "{\"diff\":")?.lowerBound,
                let change: OrderedRow = OrderedRow(line[start...]), let row: String = change["row"]
            else { return nil }
            return (change["diff"].flatMap { Int($0) } ?? 1, row[...])
        }
        try lines.show(changes)
        if let line: String = event.last(where: { $0.hasPrefix("id: ") }) {
            token = String(line.dropFirst("id: ".count))
        }
    }

    // MARK: Asking again

    /// Prints the records that are new, and returns whether more may be waiting. The node can skip old records only for
    /// a simple range condition, so each range gets its own query.
    private func showNewRecords() async throws -> Bool {
        let newer: String = since.map { " AND _append_time > \(SQLText.literal($0))" } ?? ""
        var (bounds, next): ([String], Int) = ([], 0)
        for (partition, offset) in offsets.sorted(by: <) {
            if next < partition { bounds.append("_partition >= \(next) AND _partition < \(partition)\(newer)") }
            bounds.append("_partition = \(partition) AND _offset > \(offset)")
            next = partition + 1
        }
        var rows: [Substring] = []
        for bound in bounds + ["_partition >= \(next)\(newer)"] {
            rows += try await ask(
                "SELECT \(Self.places) FROM \(relation) WHERE \(bound) ORDER BY _o LIMIT \(Self.pageRows)"
            ).rows
        }
        try lines.show(take(rows))
        return rows.count >= Self.pageRows
    }

    /// Notes the partitions and offsets of the rows. Returns the rows without these columns, in the order in which they
    /// came.
    private func take(_ rows: [Substring]) -> [ChangeLines.Change] {
        var found: [(order: (Substring, Int, Int64), row: Substring)] = []
        for row in rows {
            let parts: [Substring] = row.split(separator: ",", maxSplits: 3)
            let values: [Substring] = parts.map { $0.drop { $0 != ":" }.dropFirst() }
            guard parts.count == 4, let partition: Int = Int(values[0]), let offset: Int64 = Int64(values[1]) else {
                continue
            }
            offsets[partition] = max(offsets[partition] ?? offset, offset)
            found.append(((values[2], partition, offset), "{" + parts[3]))
        }
        return found.sorted { $0.order < $1.order }.map { (1, $0.row) }
    }

    private func compare() async throws {
        let found = try await ask("SELECT * FROM \(relation) LIMIT \(Self.rowsMax + 1)")
        guard found.rows.count <= Self.rowsMax else {
            throw CommandFailure(
                "\"\(name)\" has more than \(Self.rowsMax) rows, too many to compare; watch a materialized view or a table"
            )
        }
        let before: [Substring: Int] = exchange(
            &present, with: Dictionary(found.rows.map { ($0, 1) }, uniquingKeysWith: +))
        guard exchange(&hasBegun, with: true) else { return try showSome(found.rows, found.columns) }
        let diffs: [Substring: Int] = present.merging(before.mapValues { -$0 }, uniquingKeysWith: +)
        try lines.show(diffs.filter { $0.value != 0 }.map { ($0.value, $0.key) }.sorted(by: <))
    }
}
