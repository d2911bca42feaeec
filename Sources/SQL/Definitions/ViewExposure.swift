package import Dataflow

// Checks whether replacing a view would show its readers data that the old version hid, as when a filter is removed. A
// view can serve as access control, so the plan of a release (a deployed change of the pipeline's SQL) must report such
// a widening.

/// How the new version of a view shows more than the old one.
package enum Widening: Sendable {
    /// The new version may have rows, or values of rows, that the old version's conditions keep out.
    case rows
    /// One of its columns tells more about a column of a table, such as `people.salary`, than the old version did.
    case values(column: String, origin: String)
}

/// Finds out whether the readers of a view learn more from its next version.
///
/// A *read* is one occurrence of a table in a query. The new version shows nothing new if two things hold for each of
/// its values. The old version showed the same table column at least as plainly (a raw value is plainer than a sum).
/// And the new rows meet all conditions that the old rows met.
///
/// To compare conditions, this type looks for a substitution of the new reads for the old ones: the usual test of
/// whether one conjunctive query is contained in another. It proves nothing about ranges, so replacing `a > 1` by `a >
/// 2` counts as a lost condition. A case that cannot be decided counts as a widening.
package struct ViewExposure {
    private typealias Path = Provenance.Path

    /// One old read that the substitution must turn into one new read.
    private struct Pin: Hashable {
        let old: Int
        let new: Int
    }

    private static let stepsMax: Int = 200_000

    private var provenance = Provenance()
    /// The tables that the old version reads in any way.
    private var oldTopics: Set<String> = []
    private var steps: Int = 0

    /// nil if `new` shows nothing new. Added columns and tables have effects of their own, and are not reported here.
    ///
    /// - Parameter columns: the columns of `new` that the readers may select. nil for all.
    package static func widening(
        from old: Relation, in before: Catalog, to new: Relation, in after: Catalog, columns: Set<String>?
    ) -> Widening? {
        var exposure = ViewExposure()
        let formerNames: [String: String] = new.columnNames(in: old)
        let newColumns: [Int] = new.columns.indices.filter {
            formerNames[new.columns[$0].name] != nil && columns?.contains(new.columns[$0].name) != false
        }
        let oldNames: Set<String>? = columns.map { Set($0.compactMap { formerNames[$0] }) }
        let oldColumns: [Int] = old.columns.indices.filter { oldNames?.contains(old.columns[$0].name) != false }
        do throws(Failure) {
            let former: [Path] = try exposure.provenance.paths(of: old, in: before)
            exposure.oldTopics = Set(exposure.provenance.tables.map(\.topic))
            for path in try exposure.provenance.paths(of: new, in: after) {
                // A branch of constants shows nothing of any table.
                if path.reads.isEmpty, exposure.constrainedReads(of: path).isEmpty { continue }
                let shown: [(name: String, term: Int)] = newColumns.map { (new.columns[$0].name, path.columns[$0]) }
                if let found = try exposure.widening(of: path, showing: shown, after: former, oldColumns) {
                    return found
                }
            }
            return nil
        } catch {
            return .rows
        }
    }

    private mutating func widening(
        of new: Path, showing columns: [(name: String, term: Int)], after former: [Path], _ oldColumns: [Int]
    ) throws(Failure) -> Widening? {
        var covering: [Path] = []
        for old in former where try meets(new, conditionsOf: old, pin: nil) { covering.append(old) }
        guard !covering.isEmpty else { return .rows }
        let offers: [String?: [Offer]] = offers(of: covering, oldColumns)
        var results: [Int: [Pin: Bool]] = [:]
        for (name, term) in columns {
            for (origin, exposure) in provenance.origins[term].sorted(by: { $0.key.column ?? "" < $1.key.column ?? "" })
            {
                let table: (topic: String, name: String) = provenance.tables[origin.read]
                guard oldTopics.contains(table.topic) else { continue }
                let fitting: [Offer] = (offers[origin.column] ?? []).filter {
                    $0.exposure >= exposure && provenance.tables[$0.read].topic == table.topic
                }
                if fitting.isEmpty, let column: String = origin.column {
                    return .values(column: name, origin: "\(table.name).\(column)")
                }
                var isCovered: Bool = false
                for offer in fitting where !isCovered {
                    let pin = Pin(old: offer.read, new: origin.read)
                    if results[offer.path]?[pin] == nil {
                        results[offer.path, default: [:]][pin] = try meets(
                            new, conditionsOf: covering[offer.path], pin: pin)
                    }
                    isCovered = results[offer.path]?[pin] == true
                }
                if !isCovered { return .rows }
            }
        }
        return nil
    }

    /// A column that one read of an old path has shown.
    private struct Offer {
        let path: Int
        let read: Int
        let exposure: Provenance.Exposure
    }

    /// What these columns of the paths show, by the name of the table's column. Each read shows that its rows are there.
    private func offers(of paths: [Path], _ columns: [Int]) -> [String?: [Offer]] {
        var offers: [String?: [Offer]] = [:]
        for (index, path) in paths.enumerated() {
            offers[nil, default: []] += path.reads.sorted().map { Offer(path: index, read: $0, exposure: .summary) }
            for (origin, exposure) in columns.flatMap({ provenance.origins[path.columns[$0]] }) {
                offers[origin.column, default: []].append(Offer(path: index, read: origin.read, exposure: exposure))
            }
        }
        return offers
    }

    // MARK: Conditions

    /// Whether some substitution of the reads of `new` for those of `old` turns each old condition into a new one.
    private mutating func meets(_ given: Path, conditionsOf old: Path, pin: Pin?) throws(Failure) -> Bool {
        var new: Path = given
        // Wherever a value of the pinned read is shown, the outer joins that guard this read have found a partner.
        if let pin { new.conditions.formUnion(new.optional.filter { $0.value.contains(pin.new) }.keys) }
        let open: [Int] = constrainedReads(of: old).subtracting([pin?.old].compactMap(\.self)).sorted()
        let start: [Int: Int] = pin.map { [$0.old: $0.new] } ?? [:]
        return try extend(
            start, over: open[...], old, new, candidates: constrainedReads(of: new).union(new.reads).sorted())
    }

    /// The reads that conditions name or guard. Those of `NOT EXISTS` are among them.
    private func constrainedReads(of path: Path) -> Set<Int> {
        Set(path.conditions.union(path.optional.keys).flatMap { provenance.reads[$0] } + path.optional.values.joined())
    }

    /// Tries each new read of the same table for the first open read, and then leaves that read out.
    private mutating func extend(
        _ substitutes: [Int: Int], over open: ArraySlice<Int>, _ old: Path, _ new: Path, candidates: [Int]
    ) throws(Failure) -> Bool {
        steps += 1
        guard steps <= Self.stepsMax else { throw Limits.tooDeep(at: nil) }
        guard mayHold(substitutes, open: Set(open), old, new) else { return false }
        guard let read: Int = open.first else { return true }
        let taken = Set(substitutes.values)
        let fitting: [Int] = candidates.filter { provenance.tables[$0].topic == provenance.tables[read].topic }
        // Most versions have their reads in the same order, and this order then finds the substitution at once.
        for candidate in fitting.filter({ !taken.contains($0) }) + fitting.filter(taken.contains) {
            let more: [Int: Int] = substitutes.merging([read: candidate]) { $1 }
            if try extend(more, over: open.dropFirst(), old, new, candidates: candidates) { return true }
        }
        return try extend(substitutes, over: open.dropFirst(), old, new, candidates: candidates)
    }

    /// Checks the old conditions that name no open read.
    private mutating func mayHold(_ substitutes: [Int: Int], open: Set<Int>, _ old: Path, _ new: Path) -> Bool {
        for condition in old.conditions where provenance.reads[condition].isDisjoint(with: open) {
            guard let same: Int = substituted(condition, substitutes), new.conditions.contains(same) else {
                return false
            }
        }
        for (condition, guarded) in old.optional
        where provenance.reads[condition].isDisjoint(with: open) && guarded.isDisjoint(with: open) {
            // The condition of an outer join may go together with the reads that it guards.
            let kept = Set(guarded.compactMap { substitutes[$0] })
            if kept.isEmpty { continue }
            guard let same: Int = substituted(condition, substitutes),
                new.conditions.contains(same) || new.optional[same]?.isSuperset(of: kept) == true
            else { return false }
        }
        return true
    }

    /// Returns the condition over the substituted reads, or nil if one of its reads was left out.
    private mutating func substituted(_ condition: Int, _ substitutes: [Int: Int]) -> Int? {
        guard provenance.reads[condition].allSatisfy({ substitutes[$0] != nil }) else { return nil }
        return provenance.term(condition, over: substitutes)
    }
}
