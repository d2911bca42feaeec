internal import Actors

// Lets a MySQL or MariaDB source continue after a failover. Offsets in the binary log differ between servers, so the
// source also stores global transaction ids (GTIDs), and finds the same point in the new server's log by them.

/// Global transaction ids, as the highest number that each origin has given. An origin is `uuid` or `uuid:tag` in
/// MySQL, and `domain-server` in MariaDB. This is a stored format.
typealias GTIDs = [String: UInt64]

extension GTIDs {
    /// Parses a list such as `uuid:1-5:7:tag:1-3,…` or `0-1-5,…`. Words around the list are ignored.
    init(listed text: String) {
        self = [:]
        for word in text.lowercased().split(whereSeparator: { !$0.isLetter && !$0.isNumber && !"-:_".contains($0) }) {
            let parts: [Substring] = word.split(separator: ":")
            if parts.count == 1, let cut: String.Index = word.lastIndex(of: "-"),
                let number = UInt64(word[cut...].dropFirst())
            {
                add([String(word[..<cut]): number])
            }
            var origin = String(parts.first ?? "")
            for part in parts.dropFirst() {
                if let number: UInt64 = part.split(separator: "-").last.flatMap({ UInt64($0) }) {
                    add([origin: number])
                } else {
                    origin = "\(parts[0]):\(part)"
                }
            }
        }
    }

    mutating func add(_ others: GTIDs) { merge(others, uniquingKeysWith: Swift.max) }

    func has(_ others: GTIDs) -> Bool { others.allSatisfy { self[$0.key] ?? 0 >= $0.value } }
}

/// Lets a source continue after a failover. A position is a file and an offset in one server's log, and its GTIDs
/// identify the same point in the log of another server.
extension MySQLSession {
    func endPosition(server: String) throws(ConnectorError) -> StreamPosition {
        // MariaDB's state lists all origins, but may be older than the end position that is read next.
        var gtids: GTIDs = GTIDs(listed: isMariaDB ? try row("SELECT @@gtid_binlog_state", count: 1)[0] : "")
        let status: [String] = try logStatus()
        let place: UInt64 = UInt64(status[1]) ?? 0
        let last: String? =
            isMariaDB
            ? try row("SELECT binlog_gtid_pos(\(literal(status[0])), \(place))", count: 1)[0]
            : status.dropFirst(4).first
        gtids.add(GTIDs(listed: last ?? ""))
        return StreamPosition(server: server, offset: BinlogStream.offset(file: status[0], place), gtids: gtids)
    }

    /// Returns the offset before which the binary log has exactly the transactions `wanted`, or nil if there is none.
    func offset(after wanted: GTIDs) throws(ConnectorError) -> UInt64? {
        let all: String = try row(isMariaDB ? "SELECT @@gtid_binlog_state" : "SELECT @@gtid_executed", count: 1)[0]
        guard !wanted.isEmpty, GTIDs(listed: all).has(wanted) else { return nil }
        for file in try query("SHOW BINARY LOGS").reversed().compactMap({ $0[0] }) {
            // An event has a file, a place, a type, a server, an end and a text.
            func events(from place: String, count: Int) throws(ConnectorError) -> [[String]] {
                try query("SHOW BINLOG EVENTS IN \(literal(file)) FROM \(place) LIMIT \(count)").map {
                    $0.map { $0 ?? "" }
                }
                .filter { $0.count >= 6 }
            }
            guard
                let head: [String] = try events(from: "4", count: 4).first(where: {
                    ["Gtid_list", "Previous_gtids"].contains($0[2])
                })
            else { return nil }
            var (passed, place): (GTIDs, String) = (GTIDs(listed: head[5]), head[4])
            guard wanted.has(passed) else { continue }
            reading: while case let page = try events(from: place, count: 10_000), !page.isEmpty {
                for event in page {
                    let own: GTIDs =
                        ["Gtid", "Gtid_tagged_log_event"].contains(event[2]) ? GTIDs(listed: event[5]) : [:]
                    guard wanted.has(own) else { break reading }
                    passed.add(own)
                    place = event[4]
                }
            }
            return passed == wanted ? BinlogStream.offset(file: file, UInt64(place) ?? 0) : nil
        }
        return nil
    }
}
