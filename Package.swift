// swift-tools-version: 6.2
import Foundation
import PackageDescription

// MARK: Settings

/// The settings of every module: Swift 6 mode, explicit existentials and import levels, no warnings.
let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .enableUpcomingFeature("InferIsolatedConformances"),
    .enableUpcomingFeature("ImmutableWeakCaptures"),
    .treatAllWarnings(as: .error),
    // Every module imports Integers without saying so.
    .unsafeFlags(["-Xfrontend", "-import-module", "-Xfrontend", "Integers"]),
]

/// Of the engine: its operators and builders are classes that one worker's thread uses alone, so the run-time checks of exclusive access
/// to their properties find nothing, and cost a tenth to a fifth of a query. The compiler's own checks stay.
let unchecked: [SwiftSetting] = [.unsafeFlags(["-enforce-exclusivity=unchecked"])]

/// Of Values: the loops of other modules inline and specialise its functions as if they were their own.
let inlined: [SwiftSetting] = [.unsafeFlags(["-enable-cmo-everything"], .when(configuration: .release))]

/// Of the command's own modules: NodeTests sees their parts, which no other module needs.
let testable: [SwiftSetting] = [.unsafeFlags(["-enable-testing"])]

/// Of tests that leave the work to the modules: without optimisation they compile in half the time.
let plain: [SwiftSetting] = [.unsafeFlags(["-Onone"])]

// MARK: Packages

let direct: [Package.Dependency] = [
    .package(url: "https://github.com/apple/swift-argument-parser.git", exact: "1.8.2"),
    .package(url: "https://github.com/apple/swift-configuration.git", exact: "1.4.0", traits: ["JSON", "YAML"]),
    .package(url: "https://github.com/apple/swift-http-types.git", exact: "1.8.0", traits: []),
    .package(url: "https://github.com/apple/swift-log.git", exact: "1.16.2"),
    .package(url: "https://github.com/apple/swift-nio.git", exact: "2.101.2"),
    .package(url: "https://github.com/apple/swift-nio-ssl.git", exact: "2.37.6"),
    .package(url: "https://github.com/hummingbird-project/hummingbird.git", exact: "2.28.1"),
    .package(url: "https://github.com/jpsim/Yams", exact: "6.2.2"),
    .package(url: "https://github.com/swift-server/async-http-client.git", exact: "1.37.0"),
    .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", exact: "2.13.0"),
]

/// Our packages depend on these. They are pinned too, so that every clone builds the same code.
let indirect: [(name: String, version: Version, product: String)] = [
    ("swift-algorithms", "1.2.1", "Algorithms"),
    ("swift-asn1", "1.7.4", "SwiftASN1"),
    ("swift-async-algorithms", "1.1.4", "AsyncAlgorithms"),
    ("swift-atomics", "1.3.0", "Atomics"),
    ("swift-certificates", "1.21.1", "X509"),
    ("swift-collections", "1.6.0", "DequeModule"),
    ("swift-crypto", "4.5.2", "Crypto"),
    ("swift-distributed-tracing", "1.7.3", "Tracing"),
    ("swift-http-structured-headers", "1.7.0", "RawStructuredFieldValues"),
    ("swift-metrics", "2.13.0", "Metrics"),
    ("swift-nio-extras", "1.35.2", "NIOExtras"),
    ("swift-nio-http2", "1.46.0", "NIOHTTP2"),
    ("swift-nio-transport-services", "1.28.0", "NIOTransportServices"),
    ("swift-numerics", "1.1.1", "RealModule"),
    ("swift-service-context", "1.5.1", "ServiceContextModule"),
    ("swift-system", "1.8.1", "SystemPackage"),
]

let argumentParser = products("ArgumentParser", of: "swift-argument-parser")
let httpClient = products("AsyncHTTPClient", of: "async-http-client") + products("NIOHTTP1", of: "swift-nio")
let httpServer =
    products("Hummingbird", "HummingbirdCore", of: "hummingbird") + products("HTTPTypes", of: "swift-http-types")
let logging = products("Logging", of: "swift-log")
let nio = products("NIOCore", "NIOPosix", of: "swift-nio")
let tls = products("NIOSSL", of: "swift-nio-ssl") + products("NIOTLS", of: "swift-nio")
let service =
    products("Configuration", of: "swift-configuration")
    + products("ServiceLifecycle", "UnixSignals", of: "swift-service-lifecycle")
let webSocket = products("NIOWebSocket", of: "swift-nio")
let yaml = products("Yams", of: "Yams")
/// SwiftPM warns of a package that no target uses. These uses never apply.
let pins: [Target.Dependency] = indirect.map {
    .product(name: $0.product, package: $0.name, condition: .when(platforms: [.wasi]))
}

// MARK: The layers, from the bottom up

/// C libraries, and our own C code. They are in Sources/C.
let shims: [Target] = [
    library("CCrypto", apt: "libssl-dev", pkgConfig: "libcrypto"),
    library("CExpat", apt: "libexpat1-dev"),
    library("CHiredis", apt: "libhiredis-dev"),
    library("CMariaDB", apt: "libmariadb-dev", pkgConfig: "libmariadb"),
    library("CMosquitto", apt: "libmosquitto-dev"),
    library("CNats", apt: "libnats-dev"),
    library("CNghttp2", apt: "libnghttp2-dev", pkgConfig: "libnghttp2"),
    library("CParquet"),
    library("CPgQuery", apt: "libprotobuf-c-dev"),
    library("CPQ", apt: "libpq-dev"),
    library("CRabbitMQ", apt: "librabbitmq-dev"),
    library("CRdkafka", apt: "librdkafka-dev"),
    library("CSnappy", apt: "libsnappy-dev"),
    library("CSQLite", apt: "libsqlite3-dev", pkgConfig: "sqlite3"),
    library("CUTF8Proc", apt: "libutf8proc-dev"),
    library("CXXHash", apt: "libxxhash-dev", pkgConfig: "libxxhash"),
    library("CZlib", apt: "zlib1g-dev", pkgConfig: "zlib"),
    library("CZstd", apt: "libzstd-dev", pkgConfig: "libzstd"),
    c("CConsole", exclude: ["web"]),
    c("CDirectReads"),
    c("CEdit", links: ["edit"]),
    c("CFutex"),
    c("CMalloc"),
    c("CPluginHost"),
    c("CProtobuf", cxx: "-O2", links: ["protobuf", "stdc++"]),
    c("CRE2", cxx: "-O3", links: ["re2", "stdc++"]),
    c("CRecords", cxx: "-O3", links: ["simdjson", "stdc++"]),
    c("CSQLiteWrites", links: ["sqlite3"]),
]

/// What plug-ins are written against.
let kit: [Target] = [
    .systemLibrary(name: "CPlugin"),
    .target(name: "DataprismKit", dependencies: ["CPlugin"]),
]

/// The log, and all that computes rows from it.
let engine: [Module] = [
    Module(name: "Threads"),
    Module(name: "Binary"),
    Module(
        name: "Log", on: ["Threads", "Binary"],
        c: ["CFutex", "CMalloc", "CRdkafka", "CSQLite", "CSQLiteWrites", "CZstd", "CXXHash"]),
    Module(name: "Values", on: ["Binary"], settings: unchecked + inlined),
    Module(
        name: "Functions", on: ["Values"], c: ["CCrypto", "CMalloc", "CRE2", "CRecords", "CUTF8Proc"],
        settings: unchecked),
    Module(name: "Plans", on: ["Values"]),
    Module(name: "Catalog", on: ["Plans"]),
    Module(
        name: "Dataflow", on: ["Threads", "Functions", "Catalog"], c: ["CDirectReads", "CMalloc", "CXXHash"],
        settings: unchecked),
    Module(name: "Reading", on: ["Dataflow"], c: ["CRecords"], settings: unchecked),
    Module(name: "Lake", on: ["Log", "Reading"], c: ["CParquet", "CXXHash", "CZstd"], settings: unchecked),
    Module(
        name: "SQL", on: ["Dataflow"], c: ["CPgQuery"],
        linker: [.unsafeFlags(["-L", Context.packageDirectory + "/Sources/C/CPgQuery/.build"])]),
]

/// Connectors, processors and view shards, and the gossip between their nodes.
let actors: [Module] = [
    Module(name: "Cluster", on: ["Binary"], c: ["CCrypto", "CNghttp2", "CXXHash"], packages: logging + nio + tls),
    Module(name: "Actors", on: ["Lake"], c: ["CZstd", "CZlib"], packages: logging),
    Module(
        name: "Connectors", on: ["Actors", "Cluster"],
        c: [
            "CCrypto", "CZstd", "CZlib", "CPQ", "CMariaDB", "CRabbitMQ", "CMosquitto", "CNats", "CHiredis", "CSnappy",
            "CProtobuf", "CParquet", "CXXHash", "CExpat",
        ], packages: httpClient + logging + nio + tls),
    Module(name: "Plugins", on: ["Connectors"], c: ["CPlugin", "CPluginHost"], settings: unchecked),
]

/// Decisions, and the parts of a node that carry them out.
let coordination: [Module] = [
    Module(name: "Jobs", on: ["Actors"]),
    Module(name: "Control", on: ["Actors", "Cluster"], c: ["CCrypto", "CUTF8Proc"], packages: logging),
    Module(name: "Coordination", on: ["Control", "Jobs"], c: ["CCrypto", "CUTF8Proc"], packages: logging),
]

/// Statements and transactions.
let session: [Module] = [
    Module(name: "Session", on: ["SQL", "Coordination"])
]

/// Each has its statements and jobs, in Sources/Features. Sources/Node/Features+All.swift registers them.
let features: [Module] = [
    Module(name: "Administration", kind: .feature, on: ["Session"]),
    Module(name: "Quality", kind: .feature, on: ["Session"]),
    Module(name: "RecordedCalls", kind: .feature, on: ["Session"]),
    Module(name: "Roles", kind: .feature, on: ["Session"]),
    Module(name: "Subscriptions", kind: .feature, on: ["Session"]),
    Module(name: "Traces", kind: .feature, on: ["Session"]),
    Module(name: "Releases", kind: .feature, on: ["Session"]),
    Module(name: "Corrections", kind: .feature, on: ["Session"]),
]

/// What clients talk to.
let interfaces: [Module] = [
    Module(name: "Postgres", on: ["Session"], c: ["CCrypto"], packages: nio + tls, settings: unchecked),
    Module(name: "SystemTables", on: ["Quality", "Releases", "Roles"]),
    Module(
        name: "Commands", on: ["SQL", "Connectors", "Coordination"], c: ["CCrypto", "CEdit"],
        packages: [argumentParser, httpClient, nio, tls, yaml].flatMap { $0 }, settings: testable),
    Module(
        name: "Node", kind: .command, on: ["Commands", "Plugins", "Postgres", "SystemTables"] + features.map(\.name),
        c: ["CConsole", "CCrypto"],
        packages: [argumentParser, httpClient, httpServer, logging, nio, tls, service, webSocket, pins].flatMap { $0 },
        settings: testable),
]

// MARK: Tests

let testShims: [Target] = [
    .target(name: "TestWidth", path: "Tests/TestWidth"),
    .target(name: "SQLiteTiming", dependencies: ["CSQLite"], path: "Tests/SQLiteTiming"),
]

let testTools: [Module] = [
    Module(name: "PostgresOracle", kind: .testLibrary, c: ["CPQ"]),
    Module(name: "Simulation", kind: .testLibrary, on: ["Log"]),
    Module(name: "ClusterSimulation", kind: .testLibrary, on: ["Connectors", "Coordination"]),
    Module(name: "Simulate", kind: .testProgram, on: ["ClusterSimulation"]),
    Module(name: "LogStress", kind: .testProgram, on: ["Log"], c: ["CZstd"]),
    Module(
        name: "TransportPeer", kind: .testProgram, on: ["Cluster"], packages: logging + nio,
        exclude: ["peers.py", "run"]),
]

let tests: [Module] = [
    Module(name: "LogTests", kind: .tests, on: ["Log"], c: ["CRdkafka", "CSQLite", "CSQLiteWrites", "SQLiteTiming"]),
    Module(
        name: "DataflowTests", kind: .tests, on: ["Reading"], c: ["CRecords", "CXXHash"],
        exclude: ["", "type_", "json_", "array_", "range_"].flatMap {
            ["Expressions/\($0)cases.tsv", "Expressions/generate_\($0)cases.py"]
        }),
    Module(name: "SQLTests", kind: .tests, on: ["Connectors", "Releases"], settings: plain),
    Module(
        name: "OracleTests", kind: .tests, on: ["Connectors", "SQL", "PostgresOracle"], c: ["CSQLite"],
        exclude: [
            "Edges/numbers-and-texts.txt", "Edges/pattern-groups.txt", "Edges/patterns-paths-intervals.txt",
            "Edges/times-jsonb-arrays.txt", "Edges/wide-numerics.txt", "Analysts/calendars.txt",
            "Analysts/cohorts.txt", "Analysts/documents.txt", "Analysts/funnels.txt", "Analysts/islands.txt",
            "Analysts/pivots.txt", "Analysts/retail.txt", "Analysts/running.txt", "Analysts/shapes.txt",
            "Edges/array-shapes.txt",
        ]),
    Module(name: "ClusterTests", kind: .tests, on: ["Cluster"], packages: logging + nio, settings: plain),
    Module(name: "ActorsTests", kind: .tests, on: ["Connectors", "Simulation"], settings: plain),
    Module(
        name: "CoordinationTests", kind: .tests, on: ["Connectors", "Coordination", "Simulation"],
        packages: logging + nio, settings: plain, exclude: ["Golden"]),
    Module(name: "ClusterSimulationTests", kind: .tests, on: ["ClusterSimulation"]),
    Module(
        name: "SessionTests", kind: .tests, on: ["Connectors", "SystemTables", "Simulation"] + features.map(\.name),
        packages: logging,
        settings: plain),
    Module(
        name: "NodeTests", kind: .tests, on: ["Node", "Simulation"], c: ["CZlib", "CZstd"],
        packages: httpServer + logging, settings: plain),
]

/// SwiftPM links all test targets into one program. scripts/quick names the only ones that it wants built.
let wantedTests: [Module] = tests.filter {
    Context.environment["DATAPRISM_TESTS"]?.split(separator: ",").contains($0.name[...]) != false
}

// MARK: The package

// A package that depends on this one sees only the kit, so it fetches and builds nothing else. SwiftPM reads the manifest
// of a dependency at "/" while it resolves versions, and then in its folder of checkouts. The kit is also installed.
let place = Context.packageDirectory.split(separator: "/")
let isFetched =
    place.dropLast().last == "checkouts"
    && FileManager.default.fileExists(atPath: Context.packageDirectory + "/../../repositories")
let isOnlyKit: Bool = place.isEmpty || isFetched || place.suffix(3) == ["share", "dataprism", "kit"]

let modules: [Module] = [engine, actors, coordination, session, features, interfaces, testTools, wantedTests].flatMap {
    $0
}
let pinned: [Package.Dependency] = indirect.map {
    .package(url: "https://github.com/apple/\($0.name).git", exact: $0.version)
}
let targets: [[Target]] = [
    shims, kit, [.target(name: "Integers")], testShims, modules.map { $0.target(among: modules, with: strict) },
]
let kitProduct: Product = .library(name: "DataprismKit", targets: ["DataprismKit"])

let package = Package(
    name: "dataprism",
    products: isOnlyKit ? [kitProduct] : [.executable(name: "dataprism", targets: ["Node"]), kitProduct],
    dependencies: isOnlyKit ? [] : direct + pinned,
    targets: isOnlyKit ? kit : targets.flatMap { $0 })

// MARK: How the lists become targets

/// One of our Swift modules.
struct Module {
    enum Kind { case library, feature, command, testLibrary, testProgram, tests }

    let name: String
    var kind: Kind = .library
    /// Our modules right below it. Tests/Tidy/tidy says which ones it may import.
    var on: [String] = []
    var c: [Target.Dependency] = []
    var packages: [Target.Dependency] = []
    var settings: [SwiftSetting] = []
    var linker: [LinkerSetting]?
    var exclude: [String] = []

    /// SwiftPM compiles a module again only if one that it names has changed, but types hold those of modules further down.
    /// So each target names all our modules below it.
    func below(among all: [Module]) -> Set<String> {
        Set(on + all.filter { on.contains($0.name) }.flatMap { $0.below(among: all) })
    }

    func target(among all: [Module], with common: [SwiftSetting]) -> Target {
        let own: [Target.Dependency] = below(among: all).union(["Integers"]).sorted().map { .byName(name: $0) }
        let needed: [Target.Dependency] = own + c + packages
        let folders: [Kind: String] = [.feature: "Sources/Features/", .testLibrary: "Tests/", .testProgram: "Tests/"]
        let path: String? = folders[kind].map { $0 + name }
        let swift: [SwiftSetting] = common + settings
        switch kind {
        case .library, .feature, .testLibrary:
            return .target(
                name: name, dependencies: needed, path: path, exclude: exclude, swiftSettings: swift,
                linkerSettings: linker)
        case .command, .testProgram:
            return .executableTarget(
                name: name, dependencies: needed, path: path, exclude: exclude, swiftSettings: swift)
        case .tests:
            return .testTarget(name: name, dependencies: needed + ["TestWidth"], exclude: exclude, swiftSettings: swift)
        }
    }
}

func products(_ names: String..., of package: String) -> [Target.Dependency] {
    names.map { .product(name: $0, package: package) }
}

func library(_ name: String, apt: String? = nil, pkgConfig: String? = nil) -> Target {
    .systemLibrary(name: name, path: "Sources/C/" + name, pkgConfig: pkgConfig, providers: apt.map { [.apt([$0])] })
}

/// - Parameter level: how C++ is optimised, if it has any.
func c(_ name: String, cxx level: String? = nil, links: [String] = [], exclude: [String] = []) -> Target {
    .target(
        name: name, path: "Sources/C/" + name, exclude: exclude,
        cxxSettings: level.map { [.unsafeFlags([$0, "-std=c++17"])] },
        linkerSettings: links.isEmpty ? nil : links.map { .linkedLibrary($0) })
}
