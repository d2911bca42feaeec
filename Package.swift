// swift-tools-version: 6.2
import Foundation
import PackageDescription

/// The settings of every Swift target: Swift 6 mode, explicit existentials and import levels, no warnings.
let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .enableUpcomingFeature("InferIsolatedConformances"),
    .enableUpcomingFeature("ImmutableWeakCaptures"),
    .treatAllWarnings(as: .error),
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

let package = Package(
    name: "dataprism",
    products: [
        .executable(name: "dataprism", targets: ["Node"]),
        .library(name: "DataprismKit", targets: ["DataprismKit"]),
    ],
    dependencies: [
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
    ],
    targets: [
        .systemLibrary(name: "CSQLite", pkgConfig: "sqlite3", providers: [.apt(["libsqlite3-dev"])]),
        .systemLibrary(name: "CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CXXHash", pkgConfig: "libxxhash", providers: [.apt(["libxxhash-dev"])]),
        .systemLibrary(name: "CRdkafka", providers: [.apt(["librdkafka-dev"])]),
        .systemLibrary(name: "CUTF8Proc", providers: [.apt(["libutf8proc-dev"])]),
        .systemLibrary(name: "CPgQuery", providers: [.apt(["libprotobuf-c-dev"])]),
        .systemLibrary(name: "CNghttp2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .systemLibrary(name: "CPQ", providers: [.apt(["libpq-dev"])]),
        .systemLibrary(name: "CMariaDB", pkgConfig: "libmariadb", providers: [.apt(["libmariadb-dev"])]),
        .systemLibrary(name: "CRabbitMQ", providers: [.apt(["librabbitmq-dev"])]),
        .systemLibrary(name: "CMosquitto", providers: [.apt(["libmosquitto-dev"])]),
        .systemLibrary(name: "CNats", providers: [.apt(["libnats-dev"])]),
        .systemLibrary(name: "CHiredis", providers: [.apt(["libhiredis-dev"])]),
        .systemLibrary(name: "CSnappy", providers: [.apt(["libsnappy-dev"])]),
        .systemLibrary(name: "CParquet"),
        .target(
            name: "CProtobuf",
            cxxSettings: [.unsafeFlags(["-O2", "-std=c++17"])],
            linkerSettings: [.linkedLibrary("protobuf"), .linkedLibrary("stdc++")]
        ),
        .systemLibrary(name: "CPlugin"),
        .target(name: "DataprismKit", dependencies: ["CPlugin"]),
        .target(name: "CConsole", exclude: ["web"]),
        .target(name: "CPluginHost"),
        .target(name: "CFutex"),
        .target(name: "CMalloc"),
        .target(name: "CEdit", linkerSettings: [.linkedLibrary("edit")]),
        .target(
            name: "CRecords",
            cxxSettings: [.unsafeFlags(["-O3", "-std=c++17"])],
            linkerSettings: [.linkedLibrary("simdjson"), .linkedLibrary("stdc++")]
        ),
        .systemLibrary(name: "CCrypto", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .target(
            name: "CRE2",
            cxxSettings: [.unsafeFlags(["-O3", "-std=c++17"])],
            linkerSettings: [.linkedLibrary("re2"), .linkedLibrary("stdc++")]
        ),
        .target(name: "Integers"),
        .target(
            name: "Log", dependencies: ["CFutex", "CMalloc", "CRdkafka", "CSQLite", "CZstd", "CXXHash"],
            swiftSettings: strict),
        .target(name: "Values", swiftSettings: strict + unchecked + inlined),
        .target(
            name: "Functions", dependencies: ["Values", "CCrypto", "CMalloc", "CRE2", "CRecords", "CUTF8Proc"],
            swiftSettings: strict + unchecked),
        .target(name: "Plans", dependencies: ["Values"], swiftSettings: strict),
        .target(name: "Catalog", dependencies: ["Values", "Plans"], swiftSettings: strict),
        .target(
            name: "Dataflow", dependencies: ["Values", "Functions", "Plans", "Catalog", "CMalloc", "CXXHash"],
            swiftSettings: strict + unchecked),
        .target(name: "Reading", dependencies: ["Dataflow", "CRecords"], swiftSettings: strict + unchecked),
        .target(
            name: "Lake", dependencies: ["Log", "Dataflow", "Reading", "CParquet", "CXXHash", "CZstd"],
            swiftSettings: strict + unchecked),
        .target(
            name: "SQL", dependencies: ["Dataflow", "CPgQuery"], swiftSettings: strict,
            linkerSettings: [.unsafeFlags(["-L", Context.packageDirectory + "/Sources/CPgQuery/.build"])]),
        .target(
            name: "Cluster",
            dependencies: [
                "CCrypto", "CNghttp2", "CXXHash",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "Actors",
            dependencies: [
                "Log", "Dataflow", "Reading", "Lake", "CZstd", "CZlib", .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "Connectors",
            dependencies: [
                "Log", "Dataflow", "Reading", "Cluster", "Actors", "CCrypto", "CZstd", "CZlib", "CPQ", "CMariaDB",
                "CRabbitMQ", "CMosquitto", "CNats", "CHiredis", "CSnappy", "CProtobuf", "CParquet", "CXXHash",
                .product(name: "AsyncHTTPClient", package: "async-http-client"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "Plugins",
            dependencies: ["CPlugin", "CPluginHost", "Log", "Dataflow", "Reading", "Actors", "Connectors"],
            swiftSettings: strict + unchecked),
        .target(name: "Jobs", dependencies: ["Actors"], swiftSettings: strict),
        .target(
            name: "Control",
            dependencies: [
                "Log", "Dataflow", "Reading", "Cluster", "Actors", "CCrypto", "CUTF8Proc",
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "Coordination",
            dependencies: [
                "Log", "Dataflow", "Reading", "Cluster", "Actors", "Control", "Jobs", "CCrypto", "CUTF8Proc",
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "Session", dependencies: ["SQL", "Actors", "Coordination", "Dataflow", "Reading", "Log"],
            swiftSettings: strict),
        .target(
            name: "Postgres",
            dependencies: [
                "Session", "SQL", "Coordination", "Dataflow", "Log", "CCrypto",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
                .product(name: "NIOTLS", package: "swift-nio"),
            ],
            swiftSettings: strict + unchecked
        ),
        .target(
            name: "SystemTables", dependencies: ["Session", "SQL", "Actors", "Coordination", "Dataflow", "Log"],
            swiftSettings: strict),
        .target(
            name: "Commands",
            dependencies: [
                "Log", "Dataflow", "Reading", "Cluster", "SQL", "Actors", "Connectors", "Coordination", "CCrypto",
                "CEdit",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "AsyncHTTPClient", package: "async-http-client"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
                .product(name: "Yams", package: "Yams"),
            ],
            swiftSettings: strict + testable
        ),
        .executableTarget(
            name: "Node",
            dependencies: [
                "Log", "Dataflow", "Reading", "Cluster", "SQL", "Actors", "Connectors", "Coordination", "Session",
                "Postgres", "Plugins", "SystemTables", "Commands", "CConsole", "CCrypto",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "AsyncHTTPClient", package: "async-http-client"),
                .product(name: "Configuration", package: "swift-configuration"),
                .product(name: "HTTPTypes", package: "swift-http-types"),
                .product(name: "Hummingbird", package: "hummingbird"),
                .product(name: "HummingbirdCore", package: "hummingbird"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
                .product(name: "NIOTLS", package: "swift-nio"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            ],
            swiftSettings: strict + testable
        ),
        .target(name: "PostgresOracle", dependencies: ["CPQ"], path: "Tests/PostgresOracle", swiftSettings: strict),
        .target(name: "Simulation", dependencies: ["Log"], path: "Tests/Simulation", swiftSettings: strict),
        .target(
            name: "ClusterSimulation",
            dependencies: ["Connectors", "Log", "Dataflow", "Cluster", "Actors", "Coordination"],
            path: "Tests/ClusterSimulation", swiftSettings: strict),
        .testTarget(
            name: "ClusterSimulationTests", dependencies: ["ClusterSimulation"], swiftSettings: strict),
        .executableTarget(
            name: "Simulate", dependencies: ["ClusterSimulation"], path: "Tests/Simulate", swiftSettings: strict),
        .testTarget(
            name: "SQLTests", dependencies: ["Connectors", "Actors", "SQL", "Dataflow"], swiftSettings: strict + plain),
        .testTarget(
            name: "DataflowTests", dependencies: ["Dataflow", "Reading", "CRecords", "CXXHash"],
            exclude: [
                "Expressions/cases.tsv", "Expressions/type_cases.tsv", "Expressions/generate_cases.py",
                "Expressions/generate_type_cases.py", "Expressions/json_cases.tsv",
                "Expressions/generate_json_cases.py", "Expressions/array_cases.tsv",
                "Expressions/generate_array_cases.py", "Expressions/range_cases.tsv",
                "Expressions/generate_range_cases.py",
            ], swiftSettings: strict),
        .testTarget(
            name: "ActorsTests", dependencies: ["Connectors", "Actors", "Log", "Dataflow", "Reading", "Simulation"],
            swiftSettings: strict + plain),
        .testTarget(
            name: "CoordinationTests",
            dependencies: [
                "Connectors", "Cluster", "Coordination", "Actors", "Log", "Dataflow", "Simulation",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            exclude: ["Golden"],
            swiftSettings: strict + plain
        ),
        .testTarget(
            name: "ClusterTests",
            dependencies: [
                "Cluster",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: strict + plain
        ),
        .testTarget(
            name: "NodeTests",
            dependencies: [
                "Node", "Connectors", "Coordination", "Dataflow", "Reading", "Log", "Session", "Simulation", "CZlib",
                "CZstd", "Commands", "SystemTables",
                .product(name: "Hummingbird", package: "hummingbird"),
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: strict + plain
        ),
        .testTarget(
            name: "SessionTests",
            dependencies: [
                "Connectors", "Session", "SystemTables", "Coordination", "Dataflow", "Log", "Simulation",
                .product(name: "Logging", package: "swift-log"),
            ], swiftSettings: strict + plain),
        .target(name: "TestWidth", path: "Tests/TestWidth"),
        .target(name: "SQLiteTiming", dependencies: ["CSQLite"], path: "Tests/SQLiteTiming"),
        .testTarget(
            name: "LogTests", dependencies: ["Log", "CRdkafka", "CSQLite", "SQLiteTiming"], swiftSettings: strict),
        .executableTarget(
            name: "TransportPeer",
            dependencies: [
                "Cluster",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            path: "Tests/TransportPeer", exclude: ["peers.py", "run"], swiftSettings: strict
        ),
        .executableTarget(
            name: "LogStress", dependencies: ["Log", "CZstd"], path: "Tests/LogStress", swiftSettings: strict),
        .testTarget(
            name: "OracleTests",
            dependencies: ["Connectors", "Actors", "SQL", "Dataflow", "Reading", "CSQLite", "PostgresOracle"],
            exclude: [
                "Edges/numbers-and-texts.txt", "Edges/pattern-groups.txt", "Edges/patterns-paths-intervals.txt",
                "Edges/times-jsonb-arrays.txt", "Edges/wide-numerics.txt", "Analysts/calendars.txt",
                "Analysts/cohorts.txt", "Analysts/documents.txt", "Analysts/funnels.txt", "Analysts/islands.txt",
                "Analysts/pivots.txt", "Analysts/retail.txt", "Analysts/running.txt", "Analysts/shapes.txt",
                "Edges/array-shapes.txt",
            ], swiftSettings: strict),
    ]
)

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
for pin in indirect {
    package.dependencies.append(.package(url: "https://github.com/apple/\(pin.name).git", exact: pin.version))
    // SwiftPM warns of a package that no target uses. This use never applies.
    package.targets.first { $0.name == "Node" }?.dependencies
        .append(.product(name: pin.product, package: pin.name, condition: .when(platforms: [.wasi])))
}

// A package that depends on this one sees only the kit, so it fetches and builds nothing else. SwiftPM reads the manifest
// of a dependency at "/" while it resolves versions, and then in its folder of checkouts. The kit is also installed.
let place = Context.packageDirectory.split(separator: "/")
let isFetched =
    place.dropLast().last == "checkouts"
    && FileManager.default.fileExists(atPath: Context.packageDirectory + "/../../repositories")
if place.isEmpty || isFetched || place.suffix(3) == ["share", "dataprism", "kit"] {
    package.products.removeAll { $0.name != "DataprismKit" }
    package.targets.removeAll { !["DataprismKit", "CPlugin"].contains($0.name) }
    package.dependencies = []
}

// Every module but the kit imports Integers without saying so.
for target in package.targets where target.swiftSettings != nil {
    target.dependencies.append("Integers")
    target.swiftSettings?.append(.unsafeFlags(["-Xfrontend", "-import-module", "-Xfrontend", "Integers"]))
}

// SwiftPM compiles a module again only if one that it names has changed, but types hold those of modules further down.
// So each module names all our Swift modules below it. The targets are listed from the bottom up.
var modulesBelow: [String: Set<String>] = [:]
for target in package.targets where target.swiftSettings != nil {
    var named: Set<String> = []
    for case .byNameItem(let name, _) in target.dependencies where modulesBelow[name] != nil { named.insert(name) }
    let all = named.union(named.flatMap { modulesBelow[$0] ?? [] })
    modulesBelow[target.name] = all
    target.dependencies += all.subtracting(named).sorted().map { .byName(name: $0) }
}

for target in package.targets where target.isTest { target.dependencies.append("TestWidth") }

// SwiftPM links all test targets into one program. scripts/quick names the only ones that it wants built.
if let wanted = Context.environment["DATAPRISM_TESTS"]?.split(separator: ",") {
    package.targets.removeAll { $0.isTest && !wanted.contains($0.name[...]) }
}
