// Merges and searches the runs of a `ColdStore`, the log-structured merge tree that keeps state on disk. A *run* is an
// immutable file of rows, sorted by the hashes of their keys. A key's rows may be spread over several runs, so scans,
// compactions and look-ups must all combine them. An entry that *resets* its key hides the key's entries in older runs.

/// One store's share of a ``ColdRun``. Keys are assigned to workers by *vnodes*, which are fixed ranges of hashes. If
/// the run was written by a worker with other vnodes, only the entries of some vnodes belong to the store.
struct ColdPart: Sendable {
    let run: ColdRun
    /// For each vnode, whether its entries belong to the store. nil if all entries do.
    var vnodes: [Bool]?

    /// An estimate of the bytes of the run that belong to the store.
    var ownBytes: Int {
        guard let vnodes, let first: UInt64 = run.index.firsts.first else { return run.size }
        let span: ArraySlice<Bool> = vnodes[VNode.of(hash: first)...VNode.of(hash: max(first, run.index.last))]
        return run.size / span.count * span.count { $0 }
    }

    @inline(__always)
    func covers(_ hash: UInt64, shift: UInt64) -> Bool { vnodes?[VNode.of(hash: hash, shift: shift)] ?? true }
}

/// The runs are listed from the oldest to the newest. Each run holds changes to the runs before it.
extension [ColdPart] {
    var byteCount: Int { reduce(0) { $0 + $1.run.size } }
    var keyCount: Int { reduce(0) { $0 + $1.run.index.keys } }

    /// Estimates how many bytes and keys belong to keys that also occur in an older run. The estimate samples the first
    /// keys of the blocks.
    var repeated: (bytes: Int, keys: Int) {
        var total: (bytes: Int, keys: Int) = (0, 0)
        for (place, part) in enumerated().dropFirst() {
            let firsts: [UInt64] = part.run.index.firsts
            let sample: [UInt64] = stride(from: 0, to: firsts.count, by: firsts.count / 64 + 1).map { firsts[$0] }
            let known: Int = sample.count { hash in self[..<place].contains { $0.run.index.filter.mayContain(hash) } }
            total.bytes += part.run.size / Swift.max(sample.count, 1) * known
            total.keys += part.run.index.keys * known / Swift.max(sample.count, 1)
        }
        return total
    }

    /// Merges the runs, and passes the entries to `body` in order until it returns false. With `addsUp`, equal rows
    /// become one entry with the sum of their weights.
    @inline(__always)
    func merge(_ range: ClosedRange<UInt64> = 0 ... .max, addsUp: Bool, _ body: (ColdEntry) -> Bool) throws(StateError)
    {
        let cursors: UnsafeMutableBufferPointer<ColdCursor> = .allocate(capacity: count)
        _ = cursors.initialize(fromContentsOf: map { ColdCursor($0.run) })
        let owners: UnsafeMutableBufferPointer<Int> = .allocate(capacity: count)
        defer {
            for cursor in cursors { cursor.close() }
            cursors.deallocate()
            owners.deallocate()
            withExtendedLifetime(self) {}
        }
        for place in indices { try cursors[place].begin(self[place].run.blocks(of: range)) }
        let (shift, isCut): (UInt64, Bool) = (VNode.shift, contains { $0.vnodes != nil })
        while true {
            var (hash, isDone): (UInt64, Bool) = (.max, true)
            for place in 0..<cursors.count where !cursors[place].isDone {
                (hash, isDone) = (Swift.min(hash, cursors[place].entry.hash), false)
            }
            guard !isDone, hash <= range.upperBound else { return }
            @inline(__always) func isAtKey(_ place: Int) -> Bool {
                !cursors[place].isDone && cursors[place].entry.hash == hash
            }
            // The runs that count for this key, the newest first.
            var (count, resets): (Int, Bool) = (0, false)
            for place in (0..<cursors.count).reversed() where isAtKey(place) {
                if resets || hash < range.lowerBound || isCut && !self[place].covers(hash, shift: shift) {
                    while isAtKey(place) { try cursors[place].advance() }
                } else {
                    (owners[count], count, resets) = (place, count + 1, cursors[place].entry.resets)
                }
            }
            while true {
                var least: Int = -1
                for owner in 0..<count where isAtKey(owners[owner]) {
                    if least < 0 || !addsUp || cursors[owners[owner]].entry.compare(cursors[least].entry) < 0 {
                        least = owners[owner]
                    }
                }
                guard least >= 0 else { break }
                var entry: ColdEntry = cursors[least].entry
                for owner in 0..<(addsUp ? count : 0) {
                    let place: Int = owners[owner]
                    guard place != least, isAtKey(place), cursors[place].entry.compare(entry) == 0 else { continue }
                    entry.weight += cursors[place].entry.weight
                    try cursors[place].advance()
                }
                if entry.length > 0, entry.weight != 0 || !addsUp {
                    entry.resets = exchange(&resets, with: false)
                    guard body(entry) else { return }
                }
                try cursors[least].advance()
            }
            if resets, !body(ColdEntry(hash: hash, resets: true)) { return }
        }
    }

    /// Merges the runs into one new run. If `areAll` says that the store has no older runs, tombstones are dropped.
    ///
    /// - Throws: if the new run cannot be written.
    func merged(into writer: ColdRunWriter, addsUp: Bool, areAll: Bool, on disk: ColdDisk) throws(StateError)
        -> [ColdPart]
    {
        var failure: StateError?
        do throws(StateError) {
            try merge(addsUp: addsUp) { entry in
                do throws(StateError) {
                    if entry.length > 0 || !areAll { try writer.add(entry) }
                    return true
                } catch {
                    failure = error
                    return false
                }
            }
        } catch { disk.fail(error) }
        if let failure { throw failure }
        return try writer.finish().map { [ColdPart(run: $0)] } ?? []
    }

    /// Reads the rows of these keys, whose hashes must be ascending. All reads from one file are issued together. A key
    /// that a run resets is not looked for in older runs.
    ///
    /// - Parameter avoidsCache: whether many reads should go past the kernel's cache.
    func read(_ keys: [UInt64], avoidsCache: Bool, reads: inout Int) throws(StateError) -> ColdBatch {
        var (found, open, givers): (ColdBatch, [UInt64], Int) = (ColdBatch(), keys, 0)
        let shift: UInt64 = VNode.shift
        for part in reversed() where !open.isEmpty {
            let (run, filter): (ColdRun, KeyFilter) = (part.run, part.run.index.filter)
            let wanted: [UInt64] = open.filter { filter.mayContain($0) && part.covers($0, shift: shift) }
            guard !wanted.isEmpty else { continue }
            let segments: [(blocks: Range<Int>, keys: Range<Int>)] = run.segments(of: wanted)
            if run.isFile { reads += segments.count }
            let direct: DirectReader? =
                avoidsCache && segments.count >= DirectReader.readsMin ? DirectReader(run) : nil
            if direct == nil, segments.count > 1 { for segment in segments { run.prefetch(segment.blocks) } }
            var (cursor, closed): (ColdCursor, [UInt64]) = (ColdCursor(run), [])
            defer { withExtendedLifetime(direct) { cursor.close() } }
            let before: Int = found.entries.count
            var ready: ArraySlice<UnsafeMutableRawPointer> = []
            for (number, segment) in segments.enumerated() {
                if ready.isEmpty, let direct { ready = direct.read(segments[number...].lazy.map { $0.blocks })[...] }
                try cursor.begin(segment.blocks, readTo: ready.popFirst())
                for place in segment.keys {
                    let hash: UInt64 = wanted[place]
                    while !cursor.isDone, cursor.entry.hash <= hash {
                        if cursor.entry.hash == hash {
                            var entry: ColdEntry = cursor.entry
                            if exchange(&entry.resets, with: false) { closed.append(hash) }
                            if entry.length > 0 { found.append(entry) }
                        }
                        try cursor.advance()
                    }
                }
            }
            if found.entries.count > before { givers += 1 }
            open = open.without(closed)
        }
        if givers > 1 { found.sort(addsUp: true) }
        return found
    }
}

extension ColdRun {
    /// Finds the blocks that may have these keys. Neighbouring blocks are combined into one read.
    fileprivate func segments(of keys: [UInt64]) -> [(blocks: Range<Int>, keys: Range<Int>)] {
        var found: [(blocks: Range<Int>, keys: Range<Int>)] = []
        for (place, hash) in keys.enumerated() {
            let own: Range<Int> = blocks(of: hash...hash)
            guard !own.isEmpty else { continue }
            if let last = found.last, own.lowerBound <= last.blocks.upperBound,
                own.upperBound - last.blocks.lowerBound <= ColdCursor.blocksMax
            {
                found[found.count - 1] = (last.blocks.lowerBound..<own.upperBound, last.keys.lowerBound..<place + 1)
            } else {
                found.append((own, place..<place + 1))
            }
        }
        return found
    }
}

extension [UInt64] {
    /// Returns the hashes that are not in `others`. Both lists must be ascending.
    func without(_ others: [UInt64]) -> [UInt64] {
        guard !others.isEmpty else { return self }
        var next: Int = 0
        return filter { hash in
            while next < others.count, others[next] < hash { next += 1 }
            return next == others.count || others[next] != hash
        }
    }
}
