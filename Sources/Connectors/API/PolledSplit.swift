internal import Actors
internal import AsyncHTTPClient
internal import CXXHash
internal import Dataflow
internal import Foundation
internal import Log
internal import NIOHTTP1
internal import Reading

/// Polls a web API for a source, and appends only the new or changed records to the log, although each poll also
/// returns records that came before. One instance handles one *split*, which is one value of the option `parameters` in
/// the source's URL. A *round* is one poll: it reads all pages, each in an append of its own.
///
/// With the option `cursor_field`, a round asks only for the records from the *cursor* on, which is the highest time or
/// id so far, less an *overlap* for records that appear late. With `mode = 'state'`, a round reads the whole list, and
/// deletes the rows that the API no longer has.
///
/// The split stores a hash of each record that the next round may bring again, so a round can be repeated at any time
/// without duplicates. The cursor moves only when a round is complete, because pages need not be in order. A round with
/// a *flaw* may have missed records: it adds the records that it has, deletes nothing, and ends with an error.
final class PolledSplit {
    private struct Position: Codable {
        /// The highest value of the cursor's field that has come.
        var highest: Int64?
        /// `nextCursor` is the value of `highest` after this round's first page, and `cursor` is the same for the last
        /// complete round. Later pages do not count, because a late record may meanwhile have entered an earlier page.
        var nextCursor: Int64?
        var cursor: Int64?
        /// The split has forgotten the records below this value, so it must not take them again. Before 0.7.0, it was
        /// not stored.
        var forgotten: Int64?
        /// Without paging: the highest value in the last answer, if more records may follow it. The next round asks
        /// from there.
        var reached: Int64?
        /// Whether the cursor values are times in microseconds, which the API writes as texts.
        var isTime: Bool?
        /// The page at which a round with a cursor goes on, and when that round began.
        var next: URL?
        var began: Int64?
        /// The ETag and the address of the last round's page, if that round had only one page.
        var tag: [String]?
        /// When the last complete round began.
        var polled: Int64?
        /// Whether the next round follows at once.
        var hasMore: Bool?
    }

    /// The value of a record's `cursor_field`, and whether the API writes it as the text of a time.
    private typealias CursorValue = (value: Int64, isTime: Bool)

    private let parameter: String
    private let number: Int
    private let table: FedTable
    private let pages: APIPages
    private let options: OptionValues
    private let messages: BusMessages
    /// The reader for answers in a format other than JSON. Its records go to ``converted``, and not to ``messages``.
    private let files: AnswerFiles?
    private var converted: RecordSet = RecordSet()
    private let prefix: String
    private var place = Position()
    /// For each record's id, a hash of the record and the value of the cursor's field. With `mode = 'state'`, the
    /// second number is instead 1 if the last round lacked the record.
    private var seen: [String: [Int64]] = [:]
    private var silentSince: Int64? = WallClock.microseconds
    /// Without paging: the most records in one answer since a round last went back by the overlap.
    private var largestAnswer: Int = 0

    /// The number of seconds, or of ids, by which a round goes back if the option `overlap` is not set.
    private static let standardOverlap: Int64 = 300
    /// The most empty pages that may follow each other.
    private static let emptyPagesMax: Int = 10_000
    /// One day in microseconds. A time zone can explain a time that is up to this far in the future.
    private static let day: Int64 = 86_400_000_000

    init(_ parameter: String, number: Int, _ table: FedTable, _ positions: [String: [UInt8]]) throws(ConnectorError) {
        (self.parameter, self.number, self.table, options) = (parameter, number, table, table.context.options)
        (pages, messages) = (APIPages(options: options), BusMessages(table.schema, table.context.format))
        files = AnswerFiles(table.schema, table.context.format)
        prefix = "seen \(parameter),"
        for (name, bytes) in positions where name.hasPrefix(prefix) && bytes.count == 16 {
            seen[String(name.dropFirst(prefix.count))] = bytes.withUnsafeBytes { bytes in
                [0, 8].map { bytes.loadUnaligned(fromByteOffset: $0, as: Int64.self) }
            }
        }
        do {
            if let bytes: [UInt8] = positions["split " + parameter] {
                place = try JSONDecoder().decode(Position.self, from: Data(bytes))
            }
        } catch {
            throw ConnectorError("the source's position cannot be read: reset the source", isFinal: true)
        }
        // Earlier versions of Dataprism went back only as far as the option `overlap` said, and have forgotten all
        // records before that.
        if place.forgotten == nil { place.forgotten = place.cursor.map { max($0, -(1 << 61)) - (givenOverlap ?? 0) } }
    }

    /// When the next round begins, in microseconds since 1970.
    var due: Int64 {
        guard let polled: Int64 = place.polled, place.next == nil, place.hasMore != true else {
            return place.polled ?? table.context.created
        }
        return options.text("schedule").flatMap(Schedule.init)?.next(after: polled)
            ?? polled + (options.text("interval").flatMap(OptionType.microseconds) ?? 0)
    }

    /// The microseconds in one step of the cursor, if it is a time.
    private var unit: Int64 {
        place.isTime == true
            ? 1 : ["milliseconds": 1000, "microseconds": 1][options.text("cursor_unit") ?? ""] ?? 1_000_000
    }

    /// Whether a value of the cursor is a time after the round's beginning. A number may also be an id, unless the
    /// options say otherwise.
    private func isAhead(_ value: Int64, by margin: Int64 = 0) -> Bool {
        guard value > ((place.began ?? 0) + margin) / unit else { return false }
        // A number that would lie beyond the year 10000 as seconds must have another unit.
        let isSeconds: Bool = Int64(table.schema.options["overlap"] ?? "0") == nil && value < 1 << 38
        return place.isTime == true || table.schema.options["cursor_unit"] != nil || isSeconds
    }

    /// The option `overlap`, in steps of the cursor.
    private var givenOverlap: Int64? {
        table.schema.options["overlap"].map { text in
            Int64(text).map { min($0, 1 << 40) * (place.isTime == true ? 1_000_000 : 1) }
                ?? (OptionType.microseconds(text) ?? 0) / unit
        }
    }

    /// Returns the default overlap, in steps of the cursor. A number without `cursor_unit` counts as a time if some
    /// unit puts it between 2001 and 2100. For an id of such a size, that only makes the overlap larger.
    private func standardOverlap(at cursor: Int64) -> Int64 {
        if place.isTime == true || table.schema.options["cursor_unit"] != nil {
            return Self.standardOverlap * 1_000_000 / unit
        }
        let steps: [Int64] = [1000, 1_000_000, 1_000_000_000]
        return Self.standardOverlap * (steps.first { (1_000_000_000..<4_102_444_800).contains(cursor / $0) } ?? 1)
    }

    /// The cursor value from which records are asked for again.
    private var floor: Int64? {
        place.cursor.map { cursor in
            max(max(cursor, -(1 << 61)) - (givenOverlap ?? standardOverlap(at: cursor)), place.forgotten ?? .min)
        }
    }

    /// The value from which this round asks.
    private var start: Int64? { floor.map { max($0, place.reached ?? .min) } }

    /// Returns the address of a round's first page. It asks for one second or one id more, because APIs differ in
    /// whether they include the value itself. But the overlap never leads back before `cursor_start`.
    private func firstPage(_ home: URL) -> URL {
        guard let name: String = options.text("cursor_parameter") else { return home }
        var value: String? = options.text("cursor_start")
        let earliest: Int64? = value.flatMap { place.isTime == true ? Self.time($0) : Self.number($0) }
        if let floor: Int64 = start, floor > earliest ?? .min {
            var text: [UInt8] = []
            withUnsafeBytes(of: (floor / 1_000_000 - 1) * 1_000_000) {
                if place.isTime == true { TextFormat.append(.timestamp, $0, to: &text) }
            }
            if place.isTime == true {
                return APIPages.setting(
                    name, to: String(decoding: text, as: UTF8.self).replacing(" ", with: "T") + "Z", in: home)
            }
            if floor > 0 { value = "\(floor - 1)" }
        }
        return value.map { APIPages.setting(name, to: $0, in: home) } ?? home
    }

    func poll(_ client: APIClient, _ task: SourceTask) async throws(ConnectorError) {
        do throws(ConnectorError) {
            try await round(client, task)
        } catch {
            // After a 4xx, the page's address may have expired, so the next round begins at the first page. After other
            // failures it continues at the same page. Records that were not appended are forgotten with this object.
            guard (400...499).contains(error.status ?? 0),
                let bytes: [UInt8] = try await task.positions()["split " + parameter]
            else {
                throw error
            }
            var batch: TaskBatch = TaskBatch()
            place = try PolledSplit(parameter, number: number, table, ["split " + parameter: bytes]).place
            place.next = nil
            try await store(&batch, task)
            throw error
        }
    }

    private func store(_ batch: inout TaskBatch, _ task: SourceTask) async throws(ConnectorError) {
        do { batch.set("split " + parameter, to: Array(try JSONEncoder().encode(place))) } catch {
            throw ConnectorError("\(error)")
        }
        try await task.append(batch)
    }

    /// Reads the pages of one round. Each page's new records are appended together with the split's position.
    private func round(_ client: APIClient, _ task: SourceTask) async throws(ConnectorError) {
        let (home, hasCursor): (URL, Bool) = (try pages.home(parameter), options.text("cursor_field") != nil)
        let (origin, partition): (Origin, Int) = (Origin(name: parameter), number % table.partitionCount)
        if place.next == nil { place.began = WallClock.microseconds }
        if let cursor: Int64 = place.cursor, isAhead(cursor, by: Self.day) {
            task.note("its cursor was in the future, so records may be missing: reset the source to get them")
            place.cursor = WallClock.microseconds / unit
            place.forgotten = nil
            place.reached = nil
        }
        if let highest: Int64 = place.highest, isAhead(highest) { place.highest = place.cursor }
        var (flaw, emptyPages): (String?, Int) = (nil, 0)
        let first: URL = firstPage(home)
        var url: URL = place.next ?? first
        var (visited, present, previous): (Set<URL>, Set<String>, [PageRecord]) = ([], [], [])
        while true {
            visited.insert(url)
            let tag: String? = url == first && place.tag?.last == url.absoluteString ? place.tag?.first : nil
            var answer: APIClient.Answer = APIClient.Answer(url: url, status: 204, headers: [:])
            do throws(ConnectorError) {
                let opened = try await client.open(url, home: home, tag.map { ["If-None-Match": $0] } ?? [:])
                answer = try await client.whole(opened.url, opened.response)
            } catch {
                guard error.status == 404, url != first, pages.guessesNext else { throw error }
            }
            let isSame: Bool = answer.status == 304
            let records: [PageRecord] = isSame ? [] : try records(in: answer)
            var batch: TaskBatch = TaskBatch()
            let cursors: [CursorValue?] = records.map { cursor(of: object(of: $0)) }
            let orders: [Int64] = cursors.compactMap { $0?.value }
            let repeated: Set<Int64> = repeatedValues(among: orders)
            for (record, cursor) in zip(records, cursors) where cursor.map({ repeated.contains($0.value) }) != true {
                add(record, at: cursor, &present, &batch)
            }
            if let highest: Int64 = orders.max(), isAhead(highest, by: Self.day) {
                task.note(
                    "a record's \"\(options.text("cursor_field") ?? "")\" is in the future, so the cursor does not follow it"
                )
            }
            if place.next == nil { place.nextCursor = place.highest }
            let isNew: Bool = messages.count + converted.count > 0
            batch.add(
                files == nil ? messages.take() : exchange(&converted, with: RecordSet()), to: table, from: origin,
                partition: partition)
            var next: URL? = isSame ? nil : pages.next(after: url, answer, count: records.count)
            let repeats: Bool = next.map(visited.contains) == true
            emptyPages = records.isEmpty ? emptyPages + 1 : 0
            if repeats && records.isEmpty || emptyPages > Self.emptyPagesMax && pages.guessesNext { next = nil }
            let isFull: Bool = records.count >= options.text("page_size").flatMap { Int($0) } ?? .max
            let isByCursor: Bool = hasCursor && pages.paging == "none"
            let isNewestFirst: Bool = orders.first ?? 0 > orders.last ?? 0
            flaw = flaw ?? self.flaw(of: answer, records, isLast: next == nil)
            if isByCursor, isNew, isNewestFirst, isFull || pages.hasMore(answer) == true,
                orders.min() ?? 0 > place.cursor ?? .min
            {
                let text: String =
                    "\(APIClient.shown(url)) gives only its newest \(records.count) records, so older ones may be missing: set paging"
                task.note(text)
                if place.cursor != nil { batch.refuse(because: text, in: table) }
            }
            // Without paging, only a higher cursor gets past a full answer. So the cursor must move, even if the API's
            // clock is ahead of this node's.
            if isByCursor, isFull, !isNewestFirst,
                let last: Int64 = orders.filter({ !isAhead($0, by: Self.day) }).max(),
                isAhead(orders[orders.count / 2])
            {
                place.nextCursor = last
            }
            // The overlap alone may fill an answer. New records then come after the answer's highest value.
            let reached: Int64? = orders.filter { !isAhead($0, by: Self.day) }.max().flatMap {
                isByCursor && !isNewestFirst && $0 > start ?? .min ? $0 : nil
            }
            guard
                records.isEmpty
                    || !repeats && (next == nil || records != previous)
                        && !(isByCursor && isFull && !isNew && !isNewestFirst && reached == nil)
            else {
                try await task.append(batch)
                throw ConnectorError(
                    "the pages of \(APIClient.shown(url)) do not move on: one has led to itself or to an earlier one. Check the options of paging"
                )
            }
            if isNew {
                silentSince = WallClock.microseconds
            } else if let since: Int64 = silentSince, WallClock.microseconds - since > table.schema.idleTimeout {
                silentSince = nil
                batch.mark(RecordMarker.idle, origin, in: table, partition: partition)
            }
            place.next = hasCursor && flaw == nil ? next : nil
            if !isSame {
                place.tag =
                    url == first && next == nil && flaw == nil
                    ? answer.headers.first(name: "ETag").map { [$0, url.absoluteString] } : nil
            }
            if next == nil, flaw == nil {
                let hasDoubts: Bool = !isSame && end(present, hasCursor: hasCursor, isPaged: visited.count > 1, &batch)
                place.reached = mayBeCut(answer, count: records.count, isNew: isNew) ? reached : nil
                if place.reached == nil { largestAnswer = 0 }
                place.polled = place.began
                place.hasMore = isByCursor && isNew || place.reached != nil || hasDoubts && place.hasMore != true
            }
            try await store(&batch, task)
            if next == nil, let flaw { throw ConnectorError("\(APIClient.shown(url)) \(flaw)") }
            guard let next else { return }
            (url, previous) = (next, records)
        }
    }

    /// Whether an API without paging may have more records after those of an answer.
    private func mayBeCut(_ answer: APIClient.Answer, count: Int, isNew: Bool) -> Bool {
        largestAnswer = max(largestAnswer, count)
        if let hasMore: Bool = pages.hasMore(answer) { return hasMore }
        if let size: Int = options.text("page_size").flatMap({ Int($0) }) { return count >= size }
        // A busy API always has a few new records. Always continuing after them would never read the overlap again.
        return count == largestAnswer || !isNew
    }

    private func records(in answer: APIClient.Answer) throws(ConnectorError) -> [PageRecord] {
        guard let files else { return try pages.records(answer).map { PageRecord(bytes: $0) } }
        return pages.hasNoRecords(answer) ? [] : try files.records(answer)
    }

    /// Returns the reason why records may be missing in or after a page, or nil if there is none.
    private func flaw(of answer: APIClient.Answer, _ records: [PageRecord], isLast: Bool) -> String? {
        let isState: Bool = options.text("mode") == "state"
        if isState || records.isEmpty || options.text("cursor_field") != nil,
            let error: String = pages.error(in: answer)
        {
            return "answers with \(error). If that is no error, set error_field"
        }
        if isState, let first: PageRecord = records.first, records.allSatisfy({ key(of: object(of: $0)) == nil }) {
            return
                "has no record with the table's key: \(String(decoding: first.bytes.prefix(200).filter { $0 != 0 }, as: UTF8.self))"
        }
        guard isLast, isState || pages.paging != "none", pages.hasMore(answer) == true else { return nil }
        return "says that it has more records, but no next page is found. Check the options of paging"
    }

    /// Ends a round: forgets the records that cannot come again, and with `mode = 'state'` deletes their rows. A row
    /// may slip between two pages when other rows come or go, so with several pages two rounds must lack the row.
    /// Returns whether a row waits for that second round.
    private func end(_ present: Set<String>, hasCursor: Bool, isPaged: Bool, _ batch: inout TaskBatch) -> Bool {
        place.cursor = place.nextCursor.map { max(place.cursor ?? .min, $0) }
        place.forgotten = floor
        let floor: Int64 = place.forgotten ?? .min
        let missing: [String: [Int64]] = seen.filter { hasCursor ? $0.value[1] < floor : !present.contains($0.key) }
        let gone: Set<String> = keys(missing.keys.filter { $0.hasPrefix("{") }, notAmong: present)
        var deleted: [String] = []
        for (id, known) in missing {
            seen[id] = isPaged && gone.contains(id) && known[1] == 0 ? [known[0], 1] : nil
            batch.set(prefix + id, to: seen[id]?.withUnsafeBytes { Array($0) })
            if seen[id] == nil, gone.contains(id) { deleted.append(id) }
        }
        batch.add(deletions(deleted), to: table)
        return deleted.count < gone.count
    }

    private func deletions(_ keys: [String]) -> RecordSet {
        var records: RecordSet = RecordSet()
        for key in keys { records.append(key: (files?.mark ?? []) + key.utf8, value: nil) }
        return records
    }

    /// Compares keys as the table does, for which `7` and `"7"` may be the same.
    private func keys(_ keys: [String], notAmong present: Set<String>) -> Set<String> {
        guard !keys.isEmpty, !table.schema.primaryKey.isEmpty else { return [] }
        let placement: KeyPlacement = KeyPlacement(table.schema, partitionCount: table.partitionCount)
        let kept: Set<UInt64> = Set(placement.hashes(of: deletions(Array(present))))
        return Set(
            zip(keys, placement.hashes(of: deletions(keys))).filter { $0.1 == 0 || !kept.contains($0.1) }.map(\.0))
    }

    private func object(of record: PageRecord) -> [UInt8] {
        files == nil ? record.bytes : Array(record.bytes[(record.start ?? 0)...])
    }

    /// The value of a record's cursor. nil if the source has no cursor, or the field is neither a number nor a time.
    private func cursor(of record: [UInt8]) -> CursorValue? {
        guard record.first != 0,
            let text: String = options.text("cursor_field").flatMap({ FieldPath.text($0, in: record) })
        else { return nil }
        return Self.number(text).map { ($0, false) } ?? Self.time(text).map { ($0, true) }
    }

    /// Without a key and an `id_field`, a record is known only by its content, so a record that has changed within the
    /// overlap would become a second row. Returns the values below the cursor that exactly one known record and exactly
    /// one record of this page have. Those two are taken for the same record.
    private func repeatedValues(among values: [Int64]) -> Set<Int64> {
        guard options.text("id_field") == nil, table.schema.primaryKey.isEmpty, let cursor: Int64 = place.cursor else {
            return []
        }
        func single(_ values: [Int64]) -> Set<Int64> {
            Set(Dictionary(values.map { ($0, 1) }, uniquingKeysWith: +).filter { $0.value == 1 }.keys)
        }
        let behind: Set<Int64> = single(values.filter { $0 < cursor })
        return behind.isEmpty ? [] : single(seen.values.map { $0[1] }.filter(behind.contains))
    }

    /// Adds a record unless it has come before.
    private func add(
        _ whole: PageRecord, at cursor: CursorValue?, _ present: inout Set<String>, _ batch: inout TaskBatch
    ) {
        let record: [UInt8] = object(of: whole)
        // A record that begins with a zero byte is a refusal by the format, and holds the reason.
        guard record.first != 0, let field: String = options.text("cursor_field") else {
            return add(whole, record, order: record.first == 0 ? place.highest ?? 0 : 0, &present, &batch)
        }
        guard let (value, isTime) = cursor else {
            let id: String = "?\(XXH3_64bits(record, record.count))"
            guard seen.updateValue([0, place.highest ?? 0], forKey: id) == nil else { return }
            batch.set(prefix + id, to: [0, place.highest ?? 0].withUnsafeBytes { Array($0) })
            batch.refuse(record, because: "its cursor \"\(field)\" is neither a number nor a time", in: table)
            return
        }
        guard value >= floor ?? .min else { return }
        place.isTime = isTime
        // A time in the future must not advance the cursor.
        if !isAhead(value) { place.highest = max(place.highest ?? .min, value) }
        add(whole, record, order: value, &present, &batch)
    }

    private func add(
        _ whole: PageRecord, _ record: [UInt8], order: Int64, _ present: inout Set<String>, _ batch: inout TaskBatch
    ) {
        var hash: Int64 = Int64(bitPattern: XXH3_64bits(record, record.count)) ^ (whole.isDeletion ? 1 : 0)
        var id: String = "#\(hash)"
        if options.text("mode") == "state" {
            id = key(of: record) ?? id
        } else if let own: String = options.text("id_field").flatMap({ FieldPath.text($0, in: record) }) {
            id = "=" + own
            // Without a key, a change of other fields must not make a second row.
            if table.schema.primaryKey.isEmpty { hash = 0 }
        }
        present.insert(id)
        guard seen.updateValue([hash, order], forKey: id) != [hash, order] else { return }
        batch.set(prefix + id, to: [hash, order].withUnsafeBytes { Array($0) })
        if let files { return files.add(whole, parameter: parameter, to: &converted) }
        Array(parameter.utf8).withUnsafeBytes { route in
            record.withUnsafeBytes { messages.add(BusMessage(body: $0, route: route)) }
        }
    }

    /// Parses a number and rounds it down. The next round then asks for the whole second again.
    private static func number(_ text: String) -> Int64? {
        Int64(text) ?? Double(text).flatMap { Int64(exactly: $0.rounded(.down)) }
    }

    private static func time(_ text: String) -> Int64? {
        do throws(RowError) {
            switch try TextFormat.parse(text, as: .timestamptz) {
            case .timestamptz(let time) where time.magnitude < 1 << 58: return time
            default: return nil
            }
        } catch {
            return nil
        }
    }

    /// The key's columns as a JSON object. nil if one is missing.
    private func key(of record: [UInt8]) -> String? {
        var fields: JSONFields = JSONFields()
        let members: [String] = record.withUnsafeBytes { record in
            guard fields.read(record) else { return [] }
            return table.schema.primaryKey.map { table.schema.columns[$0].name }.compactMap { name in
                let value: String? =
                    name == options.text(BusPart.parameter.name)
                    ? JSONFormat.quoted(parameter)
                    : fields.fields.lazy.filter {
                        String(decoding: $0.name, as: UTF8.self).lowercased() == name.lowercased()
                    }
                    .first.map { String(decoding: $0.value, as: UTF8.self) }
                return value.map { "\(JSONFormat.quoted(name)):\($0)" }
            }
        }
        return members.count == table.schema.primaryKey.count ? "{\(members.joined(separator: ","))}" : nil
    }
}
