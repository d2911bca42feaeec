import Dataflow

/// State on disk, with a budget so small that an operator takes only a few rows at a time.
extension PipelineHarness {
    static let disk = ColdDisk(folder: "/tmp", memoryMax: 0, diskMax: .max / 2) { preconditionFailure("\($0)") }

    func spillSome() {
        for (worker, rowOutputs) in zip(workers, rowOutputs) {
            for hot in worker.hotOperators where rng.chance(50) { worker.spill(hot.id, to: Self.disk) }
            for (name, view) in rowOutputs.views.sorted(by: { $0.key < $1.key }) where rng.chance(30) {
                if !worker.pinnedViews.contains(RelationID(name)) { view.spill(to: Self.disk) }
            }
            worker.spillDerivedViews(
                to: Self.disk, isCold: { rowOutputs.views[$0.rawValue]?.isCold == true },
                spill: { rowOutputs.views[$0.rawValue]?.spill(to: Self.disk) })
        }
    }

    func spillSoon(on worker: Worker) {
        let derived = worker.derivedViews.map(\.source)
        for hot in worker.hotOperators where moves == nil || !derived.contains("\(hot.id.rawValue).0") {
            worker.spillSoon(hot.id, to: Self.disk) {}
        }
    }

    /// Moves the tables with these names to disk.
    func spill(_ names: Set<String>, of index: Int) {
        for hot in workers[index].hotOperators where names.contains(where: { $0.hasPrefix("\(hot.id.rawValue).") }) {
            workers[index].spill(hot.id, to: Self.disk)
        }
        for (name, view) in rowOutputs[index].views where names.contains("view \(name)") { view.spill(to: Self.disk) }
    }
}
