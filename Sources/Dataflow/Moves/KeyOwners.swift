// Says which *worker* (a thread that computes views) owns each key, also while the cluster is rebalanced and keys move
// between workers. Keys are hashed to *vnodes* (virtual nodes), and each vnode belongs to one worker. A large vnode
// moves in several steps, so it can be split between two workers for a while. `KeyTargets` lists the keys that leave a
// worker in one such step.

/// A large vnode moves in *parts*. A key's part is the first 16 bits of its hash.
extension VNode {
    package static var partCount: Int { 1 << 16 }
    static var partShift: UInt64 { 48 }
    package static var partsEach: Int { partCount / count }

    /// A vnode whose first parts have gone to its next owner.
    package struct Split: Hashable, Sendable, Codable {
        /// The first part that has not moved yet.
        package let end: Int
        package let taker: Int32

        package init(end: Int, taker: Int32) {
            self.end = end
            self.taker = taker
        }

        package var vnode: Int { end / VNode.partsEach }
        package var moved: Range<Int> { vnode * VNode.partsEach..<end }
    }
}

/// Says which worker has each key.
package struct KeyOwners: Hashable, Sendable, Codable {
    package var vnodes: [Int32]
    package var split: VNode.Split?

    package init(_ vnodes: [Int32], split: VNode.Split? = nil) {
        self.vnodes = vnodes
        self.split = split
    }

    package func worker(ofHash hash: UInt64) -> Int {
        if let split, split.moved.contains(VNode.of(hash: hash, shift: VNode.partShift)) { return Int(split.taker) }
        return Int(vnodes[VNode.of(hash: hash)])
    }

    /// The owner of each part.
    var parts: [Int32] {
        var all: [Int32] = []
        all.reserveCapacity(VNode.partCount)
        for owner in vnodes { all += repeatElement(owner, count: VNode.partsEach) }
        if let split { for part in split.moved { all[part] = split.taker } }
        return all
    }

    /// The routing table for ``ExchangeOperator/owners``: the owner of each vnode, or of each part while a vnode is
    /// split.
    var routes: [Int32] { split == nil ? vnodes : parts }
}

/// The keys that leave a worker in one step of a move, and where they go.
package struct KeyTargets {
    /// For each part, the worker that gets it. −1 if it does not leave.
    let ofPart: [Int32]
    /// The parts that leave, in order. Each range lies within one vnode.
    private(set) var ranges: [Range<Int>] = []

    init(of worker: Int, from old: KeyOwners, to new: KeyOwners) {
        ofPart = zip(old.parts, new.parts).map { $0 == worker && $1 != worker ? $1 : -1 }
        for part in ofPart.indices where ofPart[part] >= 0 {
            let goesOn: Bool = part % VNode.partsEach > 0 && ofPart[part - 1] == ofPart[part]
            ranges.append((goesOn ? ranges.removeLast().lowerBound : part)..<part + 1)
        }
    }

    var workers: Set<Int32> { Set(ranges.map { ofPart[$0.lowerBound] }) }
    var vnodes: [Int] { ranges.map { $0.lowerBound / VNode.partsEach } }
    var span: Range<Int> { (ranges.first?.lowerBound ?? 0)..<(ranges.last?.upperBound ?? 0) }

    /// Returns the owner of each row, as ``ofPart`` gives it.
    func of(_ rows: Delta, at place: StatePlacement) -> [Int32] {
        place.vnodes(count: rows.count, shift: VNode.partShift) { rows.columns[$0] }.map { ofPart[$0] }
    }
}
