package import Dataflow

/// The wire format in which nodes send each other rows. A join or an aggregate needs all rows with one key on the same
/// worker thread, so rows are sent to the worker that owns their key (an *exchange*), often on another node. A frame
/// carries such rows, and notes about *barriers*, which say that a sender has no more rows for the current stage
/// (``BarrierTally``).
///
/// The transport checks the frame's bytes. Numbers are little-endian:
/// ```
/// version: u8 = 2 | messages, each: kind: u8 | dataflow: i64 | step: i64 | exchange or barrier: i64 | and by kind:
///     1 rows:    sending worker: u32 | receiving worker: u32 | a delta's bytes (``DeltaCodec``)
///     2 barrier: nothing
///     3 sent:    count: u32 | nodes: u32 each
///     4 expect:  barriers: u32
///     5, 6:      next stage: u32 | as 3, 4, in which the last stage is next
/// ```
package struct NodeFrame: Sendable {
    package struct Rows: Sendable {
        /// The step and the exchange that the rows belong to. The edge's number is the exchange's id.
        package var edge: BarrierTally.Edge
        package var sender: Int
        package var receiver: Int
        package var delta: Delta
        /// How many bytes the rows took in the frame that they were decoded from.
        package var bytes: Int = 0

        package init(edge: BarrierTally.Edge, sender: Int, receiver: Int, delta: Delta) {
            self.edge = edge
            self.sender = sender
            self.receiver = receiver
            self.delta = delta
        }
    }

    package var rows: [Rows]
    /// The notes about barriers. They are encoded after the rows, so they cannot overtake them.
    package var notes: [BarrierTally.Note]

    private enum Kind: UInt8 {
        case rows = 1
        case barrier, sent, expect, sentBeforeStage, expectBeforeStage
    }

    private static let version: UInt8 = 2
    /// How many bytes fill a frame. This is large enough for a small cost per row, and far below the transport's limit.
    package static let fullBytes: Int = 1 << 20

    package init(rows: [Rows] = [], notes: [BarrierTally.Note] = []) {
        self.rows = rows
        self.notes = notes
    }

    /// Halves a batch of very wide rows until it fits into a frame.
    package static func parts(of delta: Delta) -> [Delta] {
        guard delta.byteCount > 4 * fullBytes, delta.count > 1 else { return [delta] }
        let middle: Int = delta.count / 2
        return [0..<middle, middle..<delta.count].flatMap { rows in
            parts(of: rows.map { Int32($0) }.withUnsafeBufferPointer { delta.gather($0) })
        }
    }

    /// Encodes the messages, and begins a new frame whenever one has reached ``fullBytes``.
    package func encoded() -> [[UInt8]] {
        var frames: [[UInt8]] = []
        var bytes: [UInt8] = [Self.version]
        func begin(_ kind: Kind, _ edge: BarrierTally.Edge, _ numbers: [Int]) {
            if bytes.count >= Self.fullBytes { frames.append(exchange(&bytes, with: [Self.version])) }
            bytes.append(kind.rawValue)
            bytes.append(little: Int64(edge.dataflow.rawValue))
            bytes.append(little: edge.step)
            bytes.append(little: Int64(edge.number))
            for number in numbers { bytes.append(little: UInt32(number)) }
        }
        for batch in rows {
            for part in Self.parts(of: batch.delta) {
                begin(.rows, batch.edge, [batch.sender, batch.receiver])
                DeltaCodec.encode(part, to: &bytes)
            }
        }
        for note in notes {
            switch note {
            case .barrier(let edge): begin(.barrier, edge, [])
            case .sent(let edge, let nodes, ExchangeMessage.lastStage): begin(.sent, edge, [nodes.count] + nodes)
            case .sent(let edge, let nodes, let next): begin(.sentBeforeStage, edge, [next, nodes.count] + nodes)
            case .expect(let edge, let barriers, ExchangeMessage.lastStage): begin(.expect, edge, [barriers])
            case .expect(let edge, let barriers, let next): begin(.expectBeforeStage, edge, [next, barriers])
            }
        }
        frames.append(bytes)
        return frames
    }

    /// - Throws: an error if the bytes are no frame. None of its messages count then.
    package static func decode(_ bytes: [UInt8]) throws(DeltaCodecError) -> NodeFrame {
        guard bytes.first == version else { throw DeltaCodecError("the frame has another version") }
        return try bytes.withUnsafeBytes { buffer -> Result<NodeFrame, DeltaCodecError> in
            do throws(DeltaCodecError) {
                return .success(try read(buffer))
            } catch {
                return .failure(error)
            }
        }.get()
    }

    private static func read(_ buffer: UnsafeRawBufferPointer) throws(DeltaCodecError) -> NodeFrame {
        var frame = NodeFrame()
        var position: Int = 1
        func number<Value: FixedWidthInteger & BitwiseCopyable>(_: Value.Type) throws(DeltaCodecError) -> Int {
            guard buffer.count - position >= MemoryLayout<Value>.size else {
                throw DeltaCodecError("the frame is incomplete")
            }
            defer { position += MemoryLayout<Value>.size }
            return Int(Value(littleEndian: buffer.loadUnaligned(fromByteOffset: position, as: Value.self)))
        }
        while position < buffer.count {
            let start: Int = position
            let kind = UInt8(try number(UInt8.self))
            let edge = BarrierTally.Edge(
                dataflow: DataflowID(try number(Int64.self)), step: Int64(try number(Int64.self)),
                number: try number(Int64.self))
            let next = kind >= Kind.sentBeforeStage.rawValue ? try number(UInt32.self) : ExchangeMessage.lastStage
            switch Kind(rawValue: kind) {
            case .rows:
                var rows = Rows(
                    edge: edge, sender: try number(UInt32.self), receiver: try number(UInt32.self),
                    delta: try DeltaCodec.decode(buffer, at: &position))
                rows.bytes = position - start
                frame.rows.append(rows)
            case .barrier: frame.notes.append(.barrier(edge))
            case .sent, .sentBeforeStage:
                var nodes: [Int] = []
                for _ in 0..<(try number(UInt32.self)) { nodes.append(try number(UInt32.self)) }
                frame.notes.append(.sent(edge, to: nodes, next: next))
            case .expect, .expectBeforeStage:
                frame.notes.append(.expect(edge, barriers: try number(UInt32.self), next: next))
            case nil: throw DeltaCodecError("the frame has a message of the unknown kind \(kind)")
            }
        }
        return frame
    }
}
