import Testing

/// A simulation of workflows. A seed decides all that happens in it, and a mutant is a mistake in how it runs them.
protocol World {
    associatedtype Mutant: CaseIterable
    static var seeds: Range<UInt64> { get }
    var random: UInt64 { get set }
    /// The kinds of steps that were taken.
    var seen: Set<String> { get }

    init(seed: UInt64, mutant: Mutant?)
    mutating func run() throws
}

struct Fault: Error { let text: String }

extension World {
    mutating func below(_ count: Int) -> Int {
        random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return Int(random >> 33) % count
    }

    mutating func any<Value>(_ values: some Collection<Value>) -> Value? {
        values.isEmpty ? nil : Array(values)[below(values.count)]
    }

    static func expectAllSeedsHold(kindsOfSteps: Int) {
        var seen: Set<String> = []
        for seed in seeds {
            var world = Self(seed: seed, mutant: nil)
            #expect(throws: Never.self, "seed \(seed)") { try world.run() }
            seen.formUnion(world.seen)
        }
        #expect(seen.count == kindsOfSteps, "\(seen.sorted())")
    }

    static func expectCatch(of mutant: Mutant) throws {
        for seed in seeds {
            var world = Self(seed: seed, mutant: mutant)
            do { try world.run() } catch let fault as Fault { return print("\(mutant): seed \(seed), \(fault.text)") }
        }
        Issue.record("no seed catches \(mutant)")
    }
}
