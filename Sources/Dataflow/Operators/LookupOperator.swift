/// One step of a join of several relations. Instead of storing intermediate results, such a join sends each changed row
/// through a chain of these operators. Each looks up the matching rows of one other relation in a shared
/// ``IndexOperator``, and emits the joined rows. Input rows wait until the index has received all changes of the
/// *epoch*, the pipeline's present step.
final class LookupOperator: Operator {
    private let spec: OperatorKind.Lookup
    /// An arrangement without rows, which only encodes keys.
    private let side: Arrangement
    private let partnerTypes: [DataType]
    private var waiting = HeldRows()
    var index: Worker.Node?

    init(_ spec: OperatorKind.Lookup, left: [DataType], right: [DataType]) {
        self.spec = spec
        side = Arrangement(
            types: left, key: spec.join.leftKeys, strict: spec.join.leftKeys, expiry: nil, isTallied: false)
        partnerTypes = right
    }

    override var needsFlush: Bool { !waiting.all.isEmpty }

    /// An index over a table has all changes once the table has flushed.
    private var isIndexDone: Bool { (index?.operation.lookup?.node ?? index)?.isDone == true }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        let findsNothing: Bool = !spec.seesChanges && (index?.operation as? IndexOperator)?.wasEmpty == true
        let mayCancel: Bool = spec.consolidates && (delta.weights != nil || !waiting.all.isEmpty)
        if findsNothing || isIndexDone && !mayCancel { take(delta, emit) } else { waiting.append(delta) }
    }

    override func flush(_ emit: (Delta) -> Void) {
        if spec.consolidates { waiting.consolidate(types: side.types) }
        for rows in waiting.all where stop?.endsWork() != true { take(rows, emit) }
        waiting.removeAll()
    }

    private func take(_ all: Delta, _ emit: (Delta) -> Void) {
        guard let index = index?.operation as? IndexOperator else { return }
        let isOuter: Bool = spec.join.kind == .left
        if isOuter, case let alone = side.withNullKeys(all), alone.count > 0 { emit(padded(alone)) }
        let rows: Delta = side.withoutNullKeys(all)
        guard rows.count > 0 else { return }
        let longest: Int = rows.longestText
        side.encode(rows)
        withUnsafeTemporaryAllocation(of: Int64.self, capacity: isOuter ? rows.count : 0) { partners in
            partners.initialize(repeating: 0)
            index.match(rows, of: side, seesChanges: spec.seesChanges, until: stop) { pairs in
                if isOuter { for (row, weight) in zip(pairs.batch, pairs.weights) { partners[Int(row)] += weight } }
                pairs.forEachChunk(with: rows, longest: longest) { emit($0.joined(to: rows, port: 0, stop)) }
            }
            if isOuter, partners.prefix(rows.count).contains(0) { emit(padded(rows.kept { partners[$0] == 0 })) }
        }
    }

    private func padded(_ rows: Delta) -> Delta { rows.padded(with: partnerTypes, behind: true) }
}
