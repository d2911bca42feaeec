internal import Coordination
internal import Dataflow
internal import SQL
internal import Synchronization

/// A node's cache of the plans of prepared queries, so that sessions that send the same text plan it only once. The
/// whole cache is emptied when a definition changes.
package final class SharedPlans: Sendable {
    /// All that decides a plan, apart from the definitions and the client's rights.
    struct PlanKey: Hashable {
        let text: [UInt8]
        /// The declared types of the parameters. An element is nil if the query decides that parameter's type.
        let types: [ColumnSchema?]
        let style: TextStyle
        let searchPath: [String]
    }

    /// What prepared queries have cost since the node started.
    package struct RunCounts: Sendable {
        /// How often a query was planned, whether or not it was prepared.
        package var plans: Int = 0
        /// The runs that a program has answered, and those that it has left to the ordinary path.
        package var answered: Int = 0
        package var declined: Int = 0
        package var rowsRead: Int = 0
        package var roundTrips: Int = 0
    }

    private struct CacheState {
        var catalog = Catalog()
        /// Counts the changes of `catalog`.
        var number: Int = 0
        /// The serial number of the last ticket that is known to have `catalog`.
        var ticket: Int?
        /// The plans that were made or used lately, and the older ones. An empty list means that the text cannot have a
        /// shared plan.
        var recent: [PlanKey: [SharedPlan]] = [:]
        var older: [PlanKey: [SharedPlan]] = [:]
        /// The programs of plans that were bound with their values. A stored nil means that no program can run the
        /// plan.
        var programs: [QueryPlan: QueryProgram?] = [:]
        /// The size of the texts of `recent`, once for each plan.
        var bytes: Int = 0

        mutating func follow(_ next: Catalog) {
            if catalog != next { self = CacheState(number: number + 1) }
            // Keeping the newer copy makes the next comparison cheap, because catalogs that share their memory compare
            // at once.
            catalog = next
        }

        mutating func keep(_ plans: [SharedPlan], for key: PlanKey) {
            func size(_ plans: [SharedPlan]?) -> Int {
                plans.map { max($0.count, 1) * max(key.text.count, SharedPlans.planBytesMin) } ?? 0
            }
            if bytes > SharedPlans.recentBytesMax {
                older = exchange(&recent, with: [:])
                bytes = 0
            }
            bytes += size(plans) - size(recent.updateValue(plans, forKey: key))
        }
    }

    /// A longer text is planned for its own session.
    static let textBytesMax: Int = 16 << 10
    /// The least size that a plan counts for, which limits the cache to about twice 512 plans. A plan takes about a
    /// hundred times the memory of its text.
    private static let planBytesMin: Int = 512
    private static let recentBytesMax: Int = 256 << 10
    /// The most plans that one key may have. A text gets several plans for different rights, and for different values
    /// where the planner needs a constant.
    private static let variantsMax: Int = 32
    private static let programsMax: Int = 512

    private let state: Mutex<CacheState> = Mutex(CacheState())
    private let counted: Mutex<RunCounts> = Mutex(RunCounts())

    package var counts: RunCounts { counted.withLock { $0 } }

    /// A number that changes with the definitions.
    func number(of catalog: Catalog) -> Int {
        state.withLock { state in
            state.follow(catalog)
            return state.number
        }
    }

    /// Returns the number that stands for the definitions of a ticket.
    func number(of ticket: LookUpTicket) -> Int {
        state.withLock { state in
            if state.ticket != ticket.serial {
                state.follow(Catalog(ticket.catalog))
                state.ticket = ticket.serial
            }
            return state.number
        }
    }

    /// Returns the cached plans of a text: nil if it has not been planned yet, and an empty list if planning has
    /// failed.
    func plans(for key: PlanKey, _ catalog: Catalog) -> [SharedPlan]? {
        state.withLock { state in
            state.follow(catalog)
            if let plans: [SharedPlan] = state.recent[key] { return plans }
            guard let plans: [SharedPlan] = state.older.removeValue(forKey: key) else { return nil }
            state.keep(plans, for: key)
            return plans
        }
    }

    /// Caches a plan. If `plan` is nil, records that the text cannot have a shared plan.
    func add(_ plan: SharedPlan?, for key: PlanKey, _ catalog: Catalog) {
        state.withLock { state in
            guard state.catalog == catalog else { return }
            let known: [SharedPlan] = state.recent[key] ?? state.older.removeValue(forKey: key) ?? []
            state.keep(
                Array((known.filter { !$0.isOutdated } + [plan].compactMap { $0 }).suffix(Self.variantsMax)), for: key)
        }
    }

    /// The program for a plan whose values have become parameters.
    func program(for plan: QueryPlan, _ catalog: Catalog) -> QueryProgram? {
        let known: QueryProgram?? = state.withLock { state in
            state.follow(catalog)
            return state.programs[plan]
        }
        if let known { return known }
        let made = QueryProgram(plan, catalog.state, argument: \.parameterIndex)
        state.withLock { state in
            guard state.catalog == catalog else { return }
            if state.programs.count >= Self.programsMax { state.programs = [:] }
            state.programs[plan] = .some(made)
        }
        return made
    }

    func countPlan() { counted.withLock { $0.plans += 1 } }

    func count(_ outcome: ProgramOutcome) {
        counted.withLock { counts in
            if outcome.result != nil { counts.answered += 1 } else if !outcome.wouldWait { counts.declined += 1 }
            counts.rowsRead += outcome.examined
            counts.roundTrips += outcome.roundTrips
        }
    }
}

/// The shared plan that a prepared statement has used last. While the session stays as it was, nothing is looked up
/// again.
final class PlanSlot: Sendable {
    /// Everything that has decided which plan the slot got.
    struct Basis: Equatable {
        private let catalogNumber: Int
        private let policy: Int?
        private let roles: Set<String>?
        private let scope: Set<String>?
        private let user: String?
        private let style: TextStyle
        private let searchPath: [String]

        init(catalogNumber: Int, _ rights: Rights?, _ settings: SessionSettings) {
            self.catalogNumber = catalogNumber
            policy = rights?.policy.serial
            roles = rights?.roles
            scope = rights?.scope
            user = rights?.user
            style = settings.style
            searchPath = settings.searchPath
        }

        static func == (first: Basis, second: Basis) -> Bool {
            first.catalogNumber == second.catalogNumber && first.policy == second.policy && first.user == second.user
                && first.roles == second.roles && first.scope == second.scope && first.searchPath == second.searchPath
                && (first.style === second.style || first.style == second.style)
        }
    }

    private struct SlotState {
        var basis: Basis?
        /// The node's cache decides how long a plan lives.
        weak var plan: SharedPlan?
        var hasDeclined: Bool = false
    }

    private let state: Mutex<SlotState> = Mutex(SlotState())

    /// Whether the slot's plan has a program.
    var hasProgram: Bool { state.withLock { $0.plan?.program != nil } }

    func plan(on basis: Basis) -> SharedPlan? { state.withLock { $0.basis == basis ? $0.plan : nil } }

    func keep(_ plan: SharedPlan, on basis: Basis) { state.withLock { $0 = SlotState(basis: basis, plan: plan) } }

    /// Notes that the program has just declined the coming run, so that the run does not try the program again.
    func noteDeclined() { state.withLock { $0.hasDeclined = true } }

    func takeDeclined() -> Bool { state.withLock { exchange(&$0.hasDeclined, with: false) } }
}
