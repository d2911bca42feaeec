internal import Dataflow

// The wire format of a `DataflowSetup`, which tells workers which operators and sources to install. It is written by
// hand, so that the Swift type can change while the messages between nodes stay the same.

/// On the wire, a setup is flat: each value that any ``DataflowSetup/Kind`` carries has its own optional field.
extension DataflowSetup: Codable {
    private struct Message: Codable {
        var nodes: [GraphNode]
        var sources: [Source]
        var spread: Set<OperatorID>?
        var rows: SnapshotRows?
        var suspects: [CrashRecord.Records]?
        var copies: Copies?
        var baseline: Baseline?
        var inherited: [RelationID: DataflowID]?
        var handover: SinkHandover?
        var lending: LeaseChange?
        var splice: PartialBackfill?
        var taps: [ImportPlan.StateImport]?
        var donors: [RelationID: Set<RelationID>]?
        var cut: VNodeSlice?
        var takesOver: Bool?
        var hasCheckpoints: Bool?
        var looksUpCountedRows: Bool?

        var kind: Kind {
            if let handover { return .handover(handover) }
            if let lending { return .leaseChange(lending) }
            if takesOver == true { return .takeover }
            var replay = Replay(
                from: baseline.map(Start.snapshot) ?? taps.map { .state($0, donors: donors, rows: rows) }
                    ?? .log(rows: rows),
                only: splice.map(Slice.rows) ?? cut.map(Slice.vnodes) ?? .whole)
            replay.copies = copies
            replay.hasCheckpoints = hasCheckpoints == true
            // Workers install a plain replay like live operators.
            guard replay != Replay() else { return .live(inherited: inherited) }
            replay.inherited = inherited
            return .replay(replay)
        }
    }

    package init(from decoder: any Decoder) throws {
        let message = try Message(from: decoder)
        self.init(nodes: message.nodes, sources: message.sources, message.kind)
        spread = message.spread
        suspects = message.suspects
        looksUpCountedRows = message.looksUpCountedRows == true
    }

    package func encode(to encoder: any Encoder) throws {
        try Message(
            nodes: nodes, sources: sources, spread: spread, rows: rows, suspects: suspects, copies: copies,
            baseline: baseline,
            inherited: inherited, handover: handover, lending: leaseChange, splice: partialBackfill, taps: imports,
            donors: donors,
            cut: cut,
            takesOver: kind == .takeover ? true : nil, hasCheckpoints: replay?.hasCheckpoints == true ? true : nil,
            looksUpCountedRows: looksUpCountedRows ? true : nil
        ).encode(to: encoder)
    }
}
