internal import Dataflow

/// A sink with the option `tasks` writes each batch of changes from several nodes in parallel. This type says which
/// rows of a batch are the *share* of which task. Rows are divided by *vnode*, a fixed hash range of their keys. It
/// also holds each task's *note*: the text by which the task's target can tell later whether its share has arrived.
///
/// All of this is stored in the log as the batch's ``SinkRecord/note``. So after a crash ``SinkWriters`` makes the same
/// shares again, whichever nodes there are then.
struct SinkShares: Sendable, Equatable {
    /// The task of each vnode. Empty if the batch is not divided.
    var owners: [Int]
    /// The tasks that have rows, with their notes. The one task of a batch that is not divided is ``whole``.
    var notes: [Int: String?] = [:]

    static let whole: Int = -1
    private static let prefix: String = "tasks:"

    init(owners: [Int]) { self.owners = owners }

    /// Parses a batch's note. Returns nil if the note is damaged.
    init?(_ note: String?) {
        owners = []
        guard let note, note.hasPrefix(Self.prefix) else {
            notes = [Self.whole: note]
            return
        }
        let fields: [Substring] = note.dropFirst(Self.prefix.count).split(separator: ";")
        for run in fields.first?.split(separator: ",") ?? [] {
            let numbers: [Int] = run.split(separator: "*").compactMap { Int($0) }
            guard numbers.count == 2, (1...VNode.count).contains(numbers[1]) else { return nil }
            owners += repeatElement(numbers[0], count: numbers[1])
        }
        guard owners.count == VNode.count else { return nil }
        for field in fields.dropFirst() {
            let parts: [Substring] = field.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard let task: Int = Int(parts[0]) else { return nil }
            let own: String? =
                parts.count > 1 ? String(parts[1].replacing("%s", with: ";").replacing("%p", with: "%")) : nil
            notes.updateValue(own, forKey: task)
        }
    }

    /// The shares as a batch's note, such as `tasks:0*128,1*128;0=first;1=second`.
    var note: String? {
        guard !owners.isEmpty else { return notes[Self.whole] ?? nil }
        var runs: [(task: Int, count: Int)] = []
        for task in owners {
            if runs.last?.task == task { runs[runs.count - 1].count += 1 } else { runs.append((task, 1)) }
        }
        let own: [String] = tasks.map { task in
            "\(task)" + (notes[task]?.map { "=" + $0.replacing("%", with: "%p").replacing(";", with: "%s") } ?? "")
        }
        return Self.prefix
            + ([runs.map { "\($0.task)*\($0.count)" }.joined(separator: ",")] + own).joined(separator: ";")
    }

    var tasks: [Int] { notes.keys.sorted() }

    /// The batch as a task's target sees it.
    func record(of task: Int, _ whole: SinkRecord) -> SinkRecord {
        var record: SinkRecord = whole
        record.note = notes[task] ?? nil
        if record.part?.task ?? Self.whole != task { record.part = nil }
        record.part?.task = nil
        return record
    }

    /// Divides the changes into the rows of each task that has any. Rows are hashed to vnodes in the same way as when
    /// the workers send them to the sink, so each task gets the rows that its node would have had.
    func divide(_ changes: [Delta], of sink: SinkDefinition) -> [Int: [Delta]] {
        guard !owners.isEmpty else { return [Self.whole: changes] }
        let columns: [Int] = SinkShape.spread(
            sink.columns, key: sink.key, isOrdered: sink.isOrdered == true, sink.options)
        let encoder = KeyEncoder(types: columns.map { sink.batchColumns[$0].type }, equality: .sql)
        var shares: [Int: [Delta]] = [:]
        let shift: UInt64 = VNode.shift
        for delta in changes {
            let keys: EncodedKeys = encoder.encode(columns.map { delta.columns[$0] }, count: delta.count)
            var rows: [[Int32]] = Array(repeating: [], count: (owners.max() ?? 0) + 1)
            for row in 0..<delta.count {
                rows[owners[VNode.of(hash: keys.hash(at: row), shift: shift)]].append(Int32(row))
            }
            for (task, own) in rows.enumerated() where !own.isEmpty {
                shares[task, default: []].append(own.withUnsafeBufferPointer { delta.gather($0) })
            }
        }
        return shares
    }
}
