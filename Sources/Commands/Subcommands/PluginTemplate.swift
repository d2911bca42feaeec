/// The contents of the files that `dataprism new plugin` writes: a Swift package with an example processor, its tests
/// and a pipeline. docs/plugins.md shows the same processor.
struct PluginTemplate {
    /// Where the package gets `DataprismKit`.
    enum Kit {
        case repository(String)
        case folder(String)
    }

    private let name: String
    private let module: String
    private let kit: Kit

    private static let product: String = "DataprismKit"
    static let steps: [String] = [
        "swift test", "swift build -c release", "dataprism dev pipeline.sql --plugins .build/release",
    ]

    init(name: String, kit: Kit) throws(ConfigurationFailure) {
        guard name.first?.isLetter == true,
            name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_" || $0 == "-") })
        else {
            throw ConfigurationFailure("name: \"\(name)\"; begin with a letter, and use only letters, digits, - and _")
        }
        // With the suffix, the module's name never equals that of one of Swift's modules, or of a type in the package.
        let words: [Substring] = name.split { $0 == "-" || $0 == "_" }.filter { $0.lowercased() != "plugin" }
        module = words.map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined().drop { $0.isNumber } + "Logic"
        (self.name, self.kit) = (name, kit)
        guard identity.lowercased() != name.lowercased() else {
            throw ConfigurationFailure("name: \"\(name)\" is the name of the kit's package; choose another one")
        }
    }

    /// What SwiftPM calls the kit's package.
    private var identity: String {
        switch kit {
        case .repository(let place), .folder(let place):
            let last: Substring = place.split { $0 == "/" || $0 == ":" }.last ?? ""
            return String(last.hasSuffix(".git") ? last.dropLast(4) : last)
        }
    }

    var files: [(path: String, text: String)] {
        [
            ("Package.swift", manifest), ("Sources/\(module)/Plugin.swift", source),
            ("Tests/\(module)Tests/SilenceTests.swift", tests), ("pipeline.sql", Self.pipeline),
            (".gitignore", ".build/\ndata/"),
        ]
    }

    private var manifest: String {
        let dependency: String =
            switch kit {
            case .repository(let url): ".package(url: \(url.debugDescription), branch: \"HEAD\")"
            case .folder(let path): ".package(path: \(path.debugDescription))"
            }
        return """
            // swift-tools-version: 6.2
            import PackageDescription

            /// A release build has Swift's runtime inside, and keeps it to itself. So it loads where there is no Swift.
            let standalone = ["-static-stdlib", "-Xlinker", "-Bsymbolic", "-Xlinker", "--exclude-libs=ALL"]

            let package = Package(
                name: "\(name)",
                products: [.library(name: "\(module)", type: .dynamic, targets: ["\(module)"])],
                dependencies: [\(dependency)],
                targets: [
                    .target(
                        name: "\(module)",
                        dependencies: [.product(name: "\(Self.product)", package: \(identity.debugDescription))],
                        linkerSettings: [.unsafeFlags(standalone, .when(configuration: .release))]),
                    .testTarget(name: "\(module)Tests", dependencies: ["\(module)"]),
                ]
            )
            """
    }

    private var source: String {
        """
        import \(Self.product)

        /// Tells when a sensor has sent nothing for a minute.
        struct Silence: Processor {
            static let name = "silence"
            static let version = 1

            struct Input { var level: Double }
            struct State: Codable { var readings = 0, lastLevel = 0.0 }
            struct Output: Equatable { var readings: Int, lastLevel: Double }

            func process(_ input: Input, state: inout State?, context: inout Context) throws {
                guard input.level >= 0 else { throw PluginError("the level is negative") }
                state = State(readings: (state?.readings ?? 0) + 1, lastLevel: input.level)
                context.cancelTimers()
                context.setTimer(after: .seconds(60))
            }

            func timerFired(state: inout State?, context: inout Context) {
                if let state { context.emit(Output(readings: state.readings, lastLevel: state.lastLevel)) }
                state = nil
            }
        }

        @_cdecl("dataprism_plugin")
        public func plugin() -> UnsafeRawPointer {
            Plugin("\(name)") {
                Silence()
                ScalarFunction("percent") { (level: Double) in "\\((level * 100).rounded()) %" }
            }.export()
        }
        """
    }

    private var tests: String {
        """
        import \(Self.product)
        import Testing

        @testable import \(module)

        @Test func tellsOfAMinuteWithoutReadings() throws {
            var sensor = ProcessorHarness(Silence())
            try sensor.send(.init(level: 0.5), at: Timestamp(seconds: 0))
            try sensor.send(.init(level: 0.7), at: Timestamp(seconds: 50))
            #expect(try sensor.advance(to: Timestamp(seconds: 109)).isEmpty)
            #expect(try sensor.advance(to: Timestamp(seconds: 110)) == [.init(readings: 2, lastLevel: 0.7)])
            #expect(sensor.state == nil && sensor.timers.isEmpty)
        }

        @Test func aBadReadingChangesNothing() throws {
            var sensor = ProcessorHarness(Silence())
            try sensor.send(.init(level: 0.5), at: Timestamp(seconds: 0))
            #expect(throws: PluginError.self) { try sensor.send(.init(level: -1), at: Timestamp(seconds: 30)) }
            #expect(sensor.state?.readings == 1 && sensor.timers == [Timestamp(seconds: 60)])
        }
        """
    }

    private static let pipeline: String = """
        CREATE TABLE readings (sensor text, ts timestamptz, level double precision)
        WITH (event_time = 'ts', lateness = '5 seconds');

        CREATE MATERIALIZED VIEW silent AS
        SELECT sensor, ts, readings, percent(last_level) AS last_level
        FROM silence(readings PARTITION BY sensor, ts, level);
        """
}
