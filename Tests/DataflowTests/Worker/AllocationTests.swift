// Counts the blocks of memory that two workers allocate for one changed row, from the source to the rows of a view.
import Dataflow
import Glibc
import Reading
import Testing

@Suite struct AllocationTests {
    enum Shape: CaseIterable {
        case filter, groups, distinct, extreme, join, outerJoin, antiJoin, lookup, top
        case unnest, text, json, branches, manyViews
    }

    /// People with an id, a team, a score, a name, tags and settings.
    private static let types: [DataType] = [.bigint, .bigint, .bigint, .text, .array(of: .text), .jsonb]

    private final class View: RowOutput, OutputProvider {
        var table: ViewTable?
        var epoch: Int64 = 0
        var changes = 0

        func consume(_ delta: Delta) {
            changes += delta.count
            table?.apply(delta, epoch: epoch)
        }

        func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput {
            table = ViewTable(types: types, key: view.key)
            return self
        }

        func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { BlackholeOutput() }
        func errorOutput(owner: RelationID) -> any RowOutput { BlackholeOutput() }
    }

    /// Node 3 has the table's rows, and node 4 the same by team.
    private static func graph(_ shape: Shape) -> [GraphNode] {
        let score = Expression.column(2, type: .bigint)
        let name = Expression.column(3, type: .text)
        let isHigh = Expression.call(">(bigint,bigint)", [score, .literal(.bigint(1), type: .bigint)], type: .boolean)
        func member(_ key: String) -> Expression {
            .call("->>(jsonb,text)", [.column(5, type: .jsonb), .literal(.text(key), type: .text)], type: .text)
        }
        func values(_ expressions: Expression...) -> [(OperatorKind, [Int], [DataType])] {
            [(.project(expressions), [4], expressions.map(\.type))]
        }
        func groups(_ calls: AggregateCall...) -> [(OperatorKind, [Int], [DataType])] {
            [
                (
                    .aggregate(.init(groupBy: [1], calls: calls, inputIsAppendOnly: false)), [4],
                    [.bigint] + calls.map(\.type)
                )
            ]
        }
        let steps: [(OperatorKind, [Int], [DataType])] =
            switch shape {
            case .filter:
                [
                    (.filter(isHigh), [4], types),
                    (.project([.call("+(bigint,bigint)", [score, score], type: .bigint)]), [5], [.bigint]),
                ]
            case .groups:
                groups(
                    .init(function: .count, argument: nil, type: .bigint),
                    .init(function: .sum, argument: 2, type: .numeric))
            case .distinct: groups(.init(function: .count, argument: 2, isDistinct: true, type: .bigint))
            case .extreme: groups(.init(function: .max, argument: 2, type: .bigint))
            case .join: [(.join(.init(leftKeys: [1], rightKeys: [1])), [4, 4], types + types)]
            case .outerJoin:
                [(.join(.init(kind: .left, leftKeys: [1, 2], rightKeys: [1, 0])), [4, 4], types + types)]
            case .antiJoin: [(.join(.init(kind: .anti, leftKeys: [1, 2], rightKeys: [1, 0])), [4, 4], types)]
            case .lookup: [(.join(.init(leftKeys: [1], rightKeys: [0])), [4, 3], types + types)]
            case .unnest:
                [
                    (
                        .expand(
                            .init(functions: [
                                .init(key: "unnest(text[])", arguments: [.column(4, type: types[4])], types: [.text])
                            ])),
                        [4], types + [.text]
                    )
                ]
            case .text:
                values(.call("upper(text)", [name], type: .text), .call("||(text,text)", [name, name], type: .text))
            case .json: values(score, member("language"), member("missing"))
            case .branches:
                values(
                    .branches([.init(condition: isHigh, value: name)], otherwise: member("language"), type: .text),
                    .coalesce([member("missing"), name], type: .text))
            // Their rows all wait for one barrier.
            case .manyViews: (0..<100).map { (.exchange(key: [$0 % 3]), [4], types) }
            case .top:
                [
                    (
                        .topN(
                            .init(
                                partitionBy: [1], orderBy: [SortKey(column: 2, descending: true, nullsFirst: true)],
                                limit: 2,
                                emitsRowNumber: true, inputIsAppendOnly: false)), [4], types
                    )
                ]
            }
        let first: [(OperatorKind, [Int], [DataType])] = [
            (.source(table: "t"), [], types), (.exchange(key: [0]), [1], types), (.upsert(key: [0]), [2], types),
            (.exchange(key: [1]), [3], types),
        ]
        let view = (OperatorKind.view(.init(id: "v", key: [])), [first.count + steps.count], steps[steps.count - 1].2)
        return (first + steps + [view]).enumerated().map { WorkerTests.node($0 + 1, $1.0, $1.1, $1.2) }
    }

    /// Returns how many blocks the workers have allocated.
    private func run(_ row: Delta, on workers: [Worker]) -> Int {
        let changed: Set = [OperatorID(1)]
        var blocks = 0
        var barriers = 0
        func counted(_ worker: Worker, _ work: () -> Void) {
            let before = WorkCount.allocations
            worker.countingBatches(work)
            blocks += WorkCount.allocations - before
        }
        for worker in workers { counted(worker) { worker.beginEpoch(watermarks: [:], changed: changed) } }
        counted(workers[0]) { workers[0].push(row, source: OperatorID(1)) }
        for worker in workers { counted(worker) { worker.finishSources() } }
        while !workers[0].isEpochComplete {
            var next = Int.max
            var mail: [OutboundMessage] = []
            for worker in workers { worker.drainOutbox { mail.append($0) } }
            for sent in mail {
                if case .barrier(_, let stage) = sent.message {
                    next = min(next, stage)
                } else {
                    counted(workers[sent.target]) { workers[sent.target].receive(sent.message) }
                }
            }
            for worker in workers { counted(worker) { worker.receive(.barrier(barriers, next: next)) } }
            barriers += 1
        }
        return blocks
    }

    @Test func aDecodedRecordAllocatesNothing() {
        let columns = Self.types.enumerated().map { ColumnSchema(name: "c\($0)", type: $1) }
        let decoder = SourceDecoder(schema: TextTable(columns, .json, key: [0]).schema, partition: 0)
        let worker = Worker(index: 0, workerCount: 1)
        let blocks = (0..<600).map { number in
            let record = Array(
                #"{"c0":\#(number),"c1":1,"c2":null,"c3":"name","c4":"{new,t\#(number)}","c5":{"language":"en"}}"#.utf8)
            return [-1, Int32(record.count)].withUnsafeBytes { lengths in
                record.withUnsafeBytes { bytes in
                    let records = RawRecords(
                        bytes: bytes.baseAddress.unsafelyUnwrapped, lengths: lengths.baseAddress.unsafelyUnwrapped,
                        count: 1, firstOffset: Int64(number), appendTime: 0)
                    let before = WorkCount.allocations
                    let rows = worker.countingBatches { decoder.decode(records).rows.count }
                    worker.countingBatches { worker.beginEpoch(watermarks: [:], changed: []) }
                    worker.countingBatches { worker.finishSources() }
                    let count = WorkCount.allocations - before
                    #expect(rows == 1)
                    return count
                }
            }
        }
        expectNone(blocks, "decoding")
    }

    /// After a snapshot, changes also go to the journals of large keys.
    @Test(arguments: Shape.allCases, [false, true])
    func aChangedRowAllocatesNothing(_ shape: Shape, afterSnapshot: Bool) throws {
        let workers = (0..<2).map { Worker(index: $0, workerCount: 2) }
        let views = [View(), View()]
        for (worker, view) in zip(workers, views) { try worker.install(Self.graph(shape), rowOutputs: view) }
        var blocks: [Int] = []
        for epoch: Int64 in 1...600 {
            for view in views {
                view.table?.forget(before: view.epoch)
                view.epoch = epoch
            }
            let row: Row = [
                .bigint(epoch % 11), .bigint(epoch % 4), .bigint(epoch % 7), .text("name \(epoch % 3)"),
                try TextFormat.parse("{new,t\(epoch % 5)}", as: Self.types[4]),
                try TextFormat.parse(#"{"language": "l\#(epoch % 2)"}"#, as: .jsonb),
            ]
            blocks.append(run(Values.delta([row], Self.types, weights: nil), on: workers))
            for worker in workers where afterSnapshot && epoch == 100 {
                let snapshot = StateSnapshot(worker.stateTables, worker: worker.index, largeRows: 0) { _ in }
                while snapshot.advance() {}
            }
        }
        #expect(views[0].changes + views[1].changes > 300)
        expectNone(blocks, "\(shape)\(afterSnapshot ? ", after a snapshot" : "")")
    }

    private func expectNone(_ blocks: [Int], _ name: String) {
        let folder = CommandLine.arguments[0].split(separator: "/", omittingEmptySubsequences: false).dropLast()
        guard folder.last != "debug", access(folder.joined(separator: "/") + "/Dataflow.build/unoptimised", F_OK) != 0
        else { return print("allocations are not counted, because the engine is not optimised") }
        // Now and then, a table grows or is packed.
        let usual = blocks.suffix(100).sorted()[89]
        print("\(name): nine of ten changes allocate at most \(usual) blocks")
        #if WORKING_BUILD
        print("allocations have no limit here, because this build inlines nothing across modules")
        #else
        #expect(blocks[0] > 0 && usual == 0)
        #endif
    }
}
