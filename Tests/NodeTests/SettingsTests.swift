import Cluster
import Foundation
import Log
import Testing

@testable import Commands
@testable import Node

/// Where settings come from, and how wrong ones are refused: one line that names the place, the key, and what to do.
@Suite struct SettingsTests {
    private func load(
        _ flags: NodeSettings.Flags = .init(), _ environment: [String: String] = [:], file: String? = nil,
        name: String = "settings.json"
    ) async throws -> NodeSettings {
        guard let file else { return try await NodeSettings.load(flags, environment: environment) }
        let directory = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(atPath: directory) } catch { Issue.record("\(error)") } }
        let path = directory + "/" + name
        try Data(file.utf8).write(to: URL(filePath: path))
        var flags = flags
        flags.configuration = path
        return try await NodeSettings.load(flags, environment: environment)
    }

    private func refusal(
        _ flags: NodeSettings.Flags = .init(), _ environment: [String: String] = [:], file: String? = nil,
        name: String = "settings.json"
    ) async -> String {
        do {
            Issue.record("accepted: \(try await load(flags, environment, file: file, name: name))")
            return ""
        } catch {
            #expect(error is ConfigurationFailure)
            #expect(!"\(error)".contains("\n"))
            return "\(error)"
        }
    }

    @Test func snapshotsAreBesideAnEmbeddedLogOrWhereTheyAreToBe() async throws {
        #expect(try await load(.init(data: "d")).snapshotFolder("id") == "d/log/snapshots")
        #expect(try await load(.init(log: "kafka://b:9092/p")).snapshotFolder("id") == nil)
        #expect(try await load(.init(snapshots: "none")).snapshotFolder("id") == nil)
        let settings = try await load(
            .init(), ["DATAPRISM_SNAPSHOTS": "/mnt/s", "DATAPRISM_SNAPSHOT_INTERVAL": "60"])
        // Several logs may share the folder.
        #expect(settings.snapshotFolder("id") == "/mnt/s/id" && settings.snapshotInterval == 60)
        #expect(await refusal(.init(snapshotInterval: 0)).hasPrefix("snapshot-interval: 0;"))
        #expect(try await load(.init(), ["DATAPRISM_SNAPSHOTS_KEPT": "30"]).snapshotsKept == 30)
        #expect(await refusal(.init(snapshotsKept: 1)) == "snapshots-kept: 1; it must be 2 to 30")
        #expect(await refusal(.init(snapshots: "")).hasPrefix("snapshots:"))
        #expect(await refusal(file: #"{"snapshot-interval":"soon"}"#).contains("snapshot-interval"))
    }

    /// The bug: `--check` says ok, and the node does not start.
    @Test func theFilesOfTLSAreChecked() throws {
        var flags = ClusterSettings.Flags(listen: "127.0.0.1:7701")
        try #require(try ClusterSettings(flags)).check()
        (flags.tlsCert, flags.tlsKey, flags.tlsCA) = ("/nowhere/c.pem", "/nowhere/k.pem", "/nowhere/a.pem")
        let settings = try #require(try ClusterSettings(flags))
        let failure = #expect(throws: ConfigurationFailure.self) { try settings.check() }
        #expect(failure?.description.contains("certificate from /nowhere/c.pem: No such file") == true)
        (flags.tlsCert, flags.tlsKey, flags.tlsCA) = ("/dev/null", "/dev/null", "/dev/null")
        let empty = try #require(try ClusterSettings(flags))
        let words = #expect(throws: ConfigurationFailure.self) { try empty.check() }
        #expect(words?.description.hasSuffix("/dev/null: it holds no PEM certificate") == true)
    }

    /// The bug: `--check` says ok, and the node does not start, or nobody lets it in.
    @Test func whoCannotProveItselfStaysAtHome() throws {
        for flags in [
            ClusterSettings.Flags(listen: "0.0.0.0:7701", advertise: "10.0.0.7:7701"),
            ClusterSettings.Flags(listen: "127.0.0.1:7701", join: ["10.0.0.8:7701"]),
        ] {
            let settings = try #require(try ClusterSettings(flags))
            let failure = #expect(throws: ConfigurationFailure.self) { try settings.check() }
            #expect(failure?.description.contains("without credentials") == true)
        }
        for flags in [ClusterSettings.Flags(tlsKey: "k.pem"), .init(tlsCA: "a.pem"), .init(tlsCert: "c.pem")] {
            let failure = #expect(throws: ConfigurationFailure.self) { try ClusterSettings(flags) }
            #expect(failure?.description.hasSuffix("add --listen HOST:PORT") == true)
        }
    }

    @Test func filesWithSecretsAreForTheirOwnerOnly() throws {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { do { try FileManager.default.removeItem(atPath: path) } catch { Issue.record("\(error)") } }
        try Data("a secret of the cluster\n".utf8).write(to: URL(filePath: path))
        for (mode, isPrivate) in [(0o600, true), (0o400, true), (0o640, false), (0o604, false)] {
            #expect(chmod(path, mode_t(mode)) == 0)
            if isPrivate {
                #expect(try SecretFile(path: path).read() == ClusterSecret(Array("a secret of the cluster".utf8)))
            } else {
                #expect(throws: ConfigurationFailure.self) { try SecretFile(path: path).read() }
            }
        }
    }

    /// A secret counts once it was seen twice, and the one before for an hour more.
    @Test func aSecretIsReplacedWhileNodesHaveTheOneBefore() throws {
        func secret(_ number: Int) throws -> ClusterSecret {
            try ClusterSecret(Array("secret number \(number) of all".utf8))
        }
        let start = ContinuousClock.now
        var change = SecretChange(try secret(1))
        #expect(change.look(try secret(1), now: start) == nil)
        #expect(change.look(try secret(3), now: start) == nil)
        #expect(change.look(try secret(2), now: start) == nil)
        #expect(change.look(try secret(2), now: start) == (try secret(2).accepting(secret(1))))
        #expect(change.look(try secret(2), now: start + .seconds(3_599)) == nil)
        #expect(change.look(try secret(2), now: start + .seconds(3_600)) == (try secret(2)))
        #expect(change.look(try secret(2), now: start + .seconds(9_999)) == nil)
    }

    /// The bug: other nodes are told 0.0.0.0, and reach themselves there.
    @Test func whoListensOnAllAddressesSaysWhichOneIsForOthers() throws {
        for listen in ["0.0.0.0:7701", "[::]:7701"] {
            let failure = #expect(throws: ConfigurationFailure.self) { try ClusterSettings(.init(listen: listen)) }
            #expect(failure?.description.contains("--advertise HOST:PORT") == true)
            let settings = try #require(try ClusterSettings(.init(listen: listen, advertise: "10.0.0.7:7801")))
            #expect("\(settings.address)" == "10.0.0.7:7801" && "\(settings.listen)" == listen)
        }
        let plain = try #require(try ClusterSettings(.init(listen: "127.0.0.1:7701")))
        #expect("\(plain.address)" == "127.0.0.1:7701")
        #expect(throws: ConfigurationFailure.self) {
            try ClusterSettings(.init(listen: "127.0.0.1:7701", advertise: "0.0.0.0:7701"))
        }
        #expect(throws: ConfigurationFailure.self) { try ClusterSettings(.init(advertise: "10.0.0.7:7801")) }
    }

    /// The bug: the sum of ports traps when the first node runs already.
    @Test(arguments: [(0, 1, 7_070), (65, 1, 7_070), (1, 0, 7_070), (1, 1, 99_999), (2, 1, 65_535), (1, 1, -1)])
    func aClusterThatCannotBeIsRefused(nodes: Int, workers: Int, http: Int) throws {
        #expect(throws: ConfigurationFailure.self) {
            try LocalCluster.check(nodes: nodes, workers: workers, http: http)
        }
        try LocalCluster.check(nodes: 2, workers: 1, http: 65_534)
    }

    @Test(arguments: ["foo://x", "http://a b", "http://", "http://127.0.0.1:99999", "http://127.0.0.1:0", "x"])
    func anAddressThatNoNodeHasIsRefused(url: String) async {
        await #expect(throws: ConfigurationFailure.self) { _ = try await NodeClient(NodeURL(url)).request("GET", "/") }
    }

    @Test func defaults() async throws {
        let settings = try await load()
        #expect(settings.data == "data" && settings.log.place == "data/log")
        #expect(settings.host == "127.0.0.1" && settings.port == 7070 && !settings.isInsecure)
        #expect(settings.hasDefaultAddress)
        #expect(try await !load(.init(), ["DATAPRISM_HTTP": "127.0.0.1:7070"]).hasDefaultAddress)
        #expect(settings.workers == min(64, ProcessInfo.processInfo.activeProcessorCount))
    }

    @Test(arguments: [
        ("s.json", #"{"data": "from-file", "http": "127.0.0.1:1", "workers": 3, "log": "embedded:l"}"#),
        ("s.yaml", "# a comment\n---\ndata: from-file\n\"http\": 127.0.0.1:1\nworkers: 3\nlog: embedded:l\n"),
    ]) func flagsComeBeforeTheEnvironmentBeforeTheFile(name: String, file: String) async throws {
        let fromFile = try await load(file: file, name: name)
        #expect(
            fromFile.data == "from-file" && fromFile.port == 1 && fromFile.workers == 3 && fromFile.log.place == "l")
        let environment = [
            "DATAPRISM_DATA": "from-environment", "DATAPRISM_HTTP": "127.0.0.1:2", "DATAPRISM_WORKERS": "2",
        ]
        let both = try await load(.init(), environment, file: file, name: name)
        #expect(both.data == "from-environment" && both.port == 2 && both.workers == 2 && both.log.place == "l")
        let flags = NodeSettings.Flags(data: "from-flag", log: "embedded:m", http: "localhost:3", workers: 1)
        let all = try await load(flags, environment, file: file, name: name)
        #expect(
            all.data == "from-flag" && all.log.place == "m" && all.host == "localhost" && all.port == 3
                && all.workers == 1)
    }

    @Test func theFileMayBeNamedInTheEnvironment() async {
        let refusal = await refusal(.init(), ["DATAPRISM_CONFIG": "/nonexistent/x.json"])
        #expect(refusal == "configuration file /nonexistent/x.json does not exist")
    }

    @Test(arguments: [
        ("s.json", #"{"dta": "x"}"#, "unknown key \"dta\"; did you mean \"data\"?"),
        ("s.json", #"{"worker": 1}"#, "unknown key \"worker\"; did you mean \"workers\"?"),
        ("s.yaml", "htpp: x\n", "unknown key \"htpp\"; did you mean \"http\"?"),
        ("s.json", #"{"workers": "two"}"#, "is not a whole number"),
        ("s.json", #"{"workers": 1.5}"#, "is not a whole number"),
        ("s.json", #"{"workers": [1]}"#, "is not a whole number"),
        ("s.yaml", "workers: two\n", "is not a whole number"),
        ("s.json", #"{"workers": 0}"#, "workers: 0; it must be 1 to 64"),
        ("s.json", #"{"workers": 65}"#, "workers: 65; it must be 1 to 64"),
        ("s.json", #"{"insecure": "perhaps"}"#, "is not true or false"),
        ("s.json", #"{"data": 7}"#, "is not text"),
        ("s.json", #"["data"]"#, "is not a JSON object"),
        ("s.json", #"{"data": "x""#, "is not a JSON object"),
        ("s.json", "", "is not a JSON object"),
        ("s.json", #"{"http": "7070"}"#, "http: \"7070\" is not HOST:PORT"),
        ("s.json", #"{"http": "127.0.0.1:65536"}"#, "is not HOST:PORT"),
        ("s.json", #"{"http": "0.0.0.0:7070"}"#, "is not a loopback address"),
        ("s.json", #"{"log": "kafka:broker:9092"}"#, "kafka://HOST:PORT"),
        ("s.json", #"{"log": "elsewhere"}"#, "is not embedded:DIRECTORY"),
        ("s.json", #"{"data": "\#(String(repeating: "x", count: 70_000))"}"#, "the limit is 65536"),
    ]) func whatIsWrongInAFileIsNamed(name: String, file: String, expected: String) async {
        let refusal = await refusal(file: file, name: name)
        #expect(refusal.contains(expected), "\(refusal)")
    }

    @Test func whatIsWrongInTheEnvironmentIsNamed() async {
        let workers = await refusal(.init(), ["DATAPRISM_WORKERS": "many"])
        #expect(workers == "DATAPRISM_WORKERS=many is not a whole number")
        let insecure = await refusal(.init(), ["DATAPRISM_INSECURE": "maybe"])
        #expect(insecure == "DATAPRISM_INSECURE=maybe is not true or false")
    }

    @Test func otherAddressesNeedToBeAllowed() async throws {
        let refused = await refusal(.init(http: "192.0.2.1:7070"))
        #expect(refused.contains("--insecure"))
        #expect(try await load(.init(http: "192.0.2.1:7070", insecure: true)).isInsecure)
        #expect(try await load(.init(http: "192.0.2.1:7070"), ["DATAPRISM_INSECURE": "true"]).isInsecure)
        #expect(try await load(.init(http: "[::1]:7070")).host == "::1")
    }

    @Test func anEmptyYAMLFileIsNoMistake() async throws {
        #expect(try await load(file: "# nothing yet\n", name: "s.yaml").data == "data")
    }

    @Test func aDataDirectoryBelongsToOneProcess() throws {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { do { try FileManager.default.removeItem(atPath: path) } catch { Issue.record("\(error)") } }
        let first = try DataDirectory(path)
        let second = #expect(throws: ConfigurationFailure.self) { try DataDirectory(path) }
        #expect(second?.description.contains("is in use by process \(getpid())") == true)
        withExtendedLifetime(first) {}
    }
}
