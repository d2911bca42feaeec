/// An inverted index for full-text search (`@@`), which lists for each word the slots (row numbers) of the rows that
/// contain it. A search may return rows that do not match, which is harmless because the query checks each row again.
final class WordIndex {
    private struct Entry {
        let slot: Int32
        /// The entry is valid only while its slot has this stamp.
        let stamp: UInt32
    }

    private let language: SearchLanguage?
    /// The entries for each word. Rows whose words cannot be read are listed under the empty word.
    private var lists: [[UInt8]: [Entry]] = [:]
    /// A counter for each slot, which is odd while the slot has a row.
    private var stamps: [UInt32] = []
    private var entryCount: Int = 0
    /// Rows that were removed since the last sweep.
    private var removed: Int = 0

    init(_ words: SortKey.Words) { language = SearchLanguage(rawValue: words.rawValue) }

    var byteCount: Int { 4 * stamps.count + 12 * entryCount + 128 * lists.count }

    func add(_ slots: UnsafeBufferPointer<Int32>, below end: Int32, _ column: Column) {
        for (row, slot) in slots.enumerated() where slot < end && !column.isNull(row) {
            while stamps.count <= slot { stamps.append(0) }
            guard stamps[Int(slot)].isMultiple(of: 2) else { continue }
            stamps[Int(slot)] &+= 1
            for word in column.withRaw(row, words) {
                lists[word, default: []].append(Entry(slot: slot, stamp: stamps[Int(slot)]))
                entryCount += 1
            }
        }
    }

    private func words(in text: UnsafeRawBufferPointer) -> [[UInt8]] {
        do {
            return try (language?.vector(String(decoding: text, as: UTF8.self)) ?? SearchVector(parsing: text)).entries
                .map(\.word)
        } catch { return [[]] }
    }

    func remove(_ slot: Int32) {
        guard slot < stamps.count, !stamps[Int(slot)].isMultiple(of: 2) else { return }
        stamps[Int(slot)] &+= 1
        removed += 1
        guard removed > stamps.count / 2 else { return }
        lists = lists.mapValues { $0.filter(isLive) }.filter { !$0.value.isEmpty }
        entryCount = lists.values.reduce(0) { $0 + $1.count }
        removed = 0
    }

    private func isLive(_ entry: Entry) -> Bool { stamps[Int(entry.slot)] == entry.stamp }

    /// Returns the slots whose rows may match. Returns nil if any row may match, or more than `most`.
    func slots(for query: SearchQuery, most: Int) -> [Int32]? {
        var stack: [[[Entry]]?] = []
        func size(_ found: [[Entry]]?) -> Int { found?.reduce(0) { $0 + $1.count } ?? .max }
        for step in query.steps {
            switch step {
            case .term(let term):
                stack.append(
                    term.isPrefix
                        ? lists.compactMap { $0.key.starts(with: term.word) ? $0.value : nil }
                        : [lists[term.word] ?? []])
            case .not: stack[stack.count - 1] = nil
            case .or:
                stack.append(
                    [stack.removeLast(), stack.removeLast()].reduce([]) { all, own in
                        own.flatMap { own in all.map { $0 + own } }
                    })
            case .and, .followed:
                stack.append([stack.removeLast(), stack.removeLast()].min { size($0) < size($1) } ?? nil)
            }
        }
        guard let found: [[Entry]] = stack.last ?? [], size(found) <= most else { return nil }
        return Set((found + [lists[[]] ?? []]).joined().filter(isLive).map(\.slot)).sorted()
    }
}

extension SortKey {
    /// The key of the index that has the words of this `tsvector`. nil unless it is a column, or `to_tsvector` of one.
    package init?(wordsOf value: Expression) {
        var text: Expression = value
        var source: Words? = .stored
        if case .call(SearchFunctions.prefix + "document(text,text)", let operands, _) = value,
            case .literal(.text(let name), _) = operands[0]
        {
            text = operands[1]
            source = Words(rawValue: String(name.trimmingPrefix("pg_catalog.")))
        }
        guard case .column(let index, _) = text, let source else { return nil }
        self.init(column: index, descending: false, nullsFirst: false)
        words = source
    }
}
