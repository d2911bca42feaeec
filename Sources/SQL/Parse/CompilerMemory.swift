internal import Dataflow
internal import Glibc

/// Charges the memory that a thread uses to compile one statement to the node's budget, so that a huge statement is
/// refused before it exhausts the node.
///
/// The allocator keeps no count for a thread, but the kernel counts the new pages that the thread touches. Some of
/// these are freed again, so the charge is limited to what the whole process has gained.
struct CompilerMemory {
    /// Ordinary statements stay far below this, and are never refused.
    private static let freeBytes: Int = 16 << 20
    private static let checksPerMeasurement: Int = 256

    private let share: MemoryBudget.Share
    private let touchedBefore: Int = touchedBytes
    /// The size of the process when the free bytes were used up.
    private var residentBefore: Int?
    private var checks: Int = 0
    /// Set once it has taken too much.
    private(set) var refusal: SQLError?

    /// Call it on the thread that compiles.
    init(_ budget: MemoryBudget) { share = budget.share(.queries) }

    mutating func isExceeded() -> Bool {
        checks += 1
        if refusal == nil, checks.isMultiple(of: Self.checksPerMeasurement) { measure() }
        return refusal != nil
    }

    private mutating func measure() {
        let touched: Int = Self.touchedBytes - touchedBefore - Self.freeBytes
        guard touched > 0 else { return }
        let resident: Int = ProcessMemory.residentBytes
        let before: Int = residentBefore ?? resident - touched
        residentBefore = before
        guard !share.set(max(0, min(touched, resident - before))) else { return }
        refusal = SQLError(
            code: .outOfMemory, message: share.refusal("planning the statement"),
            hint: "Split it, make the views that it reads materialized, or load rows with COPY.")
    }

    private static var touchedBytes: Int {
        // RUSAGE_THREAD, which Glibc does not export.
        let thisThread: Int32 = 1
        var usage: rusage = .init()
        return getrusage(thisThread, &usage) == 0 ? usage.ru_minflt * Int(getpagesize()) : 0
    }
}
