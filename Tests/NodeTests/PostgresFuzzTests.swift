import Coordination
import Dataflow
import NIOCore
import Postgres
import SQL
import Session
import Testing

/// Damages valid inputs of the protocol's decoders. None may trap, and none may depend on how its bytes were cut.
@Suite("Damaged input of PostgreSQL's clients")
struct PostgresFuzzTests {
    private struct Dice {
        var state: UInt64

        mutating func below(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % bound
        }

        mutating func damaged(_ valid: [UInt8]) -> [UInt8] {
            var bytes = valid
            for _ in 0..<below(4) where !bytes.isEmpty {
                let place = below(bytes.count)
                switch below(5) {
                case 0: bytes.remove(at: place)
                case 1: bytes.insert(valid[below(valid.count)], at: place)
                case 2: bytes[place] = [0, 1, 0x7F, 0x80, 0xFF][below(5)]
                case 3: bytes[place] ^= 1 << below(8)
                default: bytes[place] = UInt8(below(256))
                }
            }
            return bytes
        }

        mutating func chunks(_ bytes: [UInt8]) -> [[UInt8]] {
            let size = 1 + below(9)
            return stride(from: 0, to: bytes.count, by: size).map { Array(bytes[$0...].prefix(size)) }
        }
    }

    private static func message(_ type: String, _ body: String) -> [UInt8] {
        Array(type.utf8) + [0, 0, 0, UInt8(body.utf8.count + 4)] + body.utf8
    }

    /// What the decoder makes of these chunks, with the data of COPY joined.
    private func decoded(_ chunks: [[UInt8]]) -> (messages: [String], data: [UInt8]) {
        var (decoder, messages, data, fed) = (MessageDecoder(), [String](), [UInt8](), 0)
        for chunk in chunks {
            decoder.append(ByteBuffer(bytes: chunk))
            fed += chunk.count
            do {
                if !decoder.isLoggedIn, let first = try decoder.nextStartUp() {
                    messages.append("\(first)")
                    decoder.isLoggedIn = true
                }
                while decoder.isLoggedIn, let message = try decoder.next() {
                    if case .copyData(let bytes) = message {
                        data += bytes.readableBytesView
                    } else {
                        messages.append("\(message)")
                    }
                }
            } catch {
                #expect([SQLState.protocolViolation, .characterNotInRepertoire].contains(error.code))
                return (messages + [error.message], data)
            }
            #expect(decoder.heldBytes <= fed)
        }
        return (messages, data)
    }

    @Test func messages() {
        let bodies = [
            ("", "\0\u{3}\0\0user\0ada\0\0"), ("Q", "SELECT 'é'\0"), ("P", "s\0SELECT $1\0\0\u{1}\0\0\0\u{17}"),
            ("B", "p\0s\0\0\u{1}\0\u{1}\0\u{1}\0\0\0\u{2}ab\0\u{2}\0\0\0\u{1}"), ("D", "Pp\0"), ("E", "p\0\0\0\0\u{5}"),
            ("C", "Ss\0"), ("d", "1\ta\n"), ("c", ""), ("f", "why\0"), ("F", "call"), ("H", ""), ("S", ""), ("X", ""),
        ]
        let valid = bodies.flatMap { Self.message($0.0, $0.1) }
        #expect(decoded([valid]).messages.count == bodies.count - 1)
        var dice = Dice(state: 1)
        for _ in 0..<3000 {
            let bytes = dice.damaged(valid)
            #expect(decoded([bytes]) == decoded(dice.chunks(bytes)), "\(bytes)")
        }
    }

    @Test func logIns() throws {
        let verifier = PasswordVerifier(madeUpFor: "ada", secret: "secret")
        let first = Array("SCRAM-SHA-256\0\0\0\0\u{B}n,,n=,r=abc".utf8)
        var (dice, begun) = (Dice(state: 2), 0)
        for _ in 0..<3000 {
            var exchange = ScramExchange(verifier, binding: [1])
            guard let answer = try? exchange.begin(ByteBuffer(bytes: dice.damaged(first))) else { continue }
            let last = "c=biws,\(answer.prefix { $0 != "," }),p=\(String(repeating: "A", count: 43))="
            #expect(exchange.end(ByteBuffer(bytes: dice.damaged(Array(last.utf8)))) == nil)
            begun += 1
        }
        #expect(begun > 500)
    }

    /// A value that was accepted must be one that could also have come as a text.
    @Test(arguments: [
        ("numeric", "-12345.678"), ("numeric", "1e50"), ("date", "2026-01-01"), ("time without time zone", "10:00"),
        ("timestamp without time zone", "2026-01-01"), ("text", "é😀"), ("jsonb", "{\"a\": [1.5]}"),
        ("int4range", "[1,5)"), ("numrange", "(1.5,2]"), ("integer[]", "[0:1][1:2]={{1,NULL},{3,4}}"),
        ("daterange[]", "{\"[2026-01-01,)\",empty}"),
    ])
    func binaryValues(name: String, text: String) throws {
        let type = try #require(DataType(name: name))
        let wire = WireType(ColumnSchema(name: "a", type: type))
        var (dice, valid, accepted) = (Dice(state: 3), [UInt8](), 0)
        ValueBytes.withRaw(of: try TextFormat.parse(text, as: type)) { BinaryFormat.append(wire, $0, to: &valid) }
        for _ in 0..<400 {
            let bytes = dice.damaged(valid)
            // A number of 100,000 digits is right, but slow.
            if name == "numeric", bytes.count > 2, (2..<0x80).contains(bytes[2]) { continue }
            var value: Datum?
            bytes.withUnsafeBytes { try? BinaryFormat.read($0, as: wire) { value = ValueBytes.datum(type, $0) } }
            guard let printed = value.map({ TextFormat.string($0) }), printed.utf8.count < 1000 else { continue }
            #expect(TextFormat.string(try TextFormat.parse(printed, as: type)) == printed, "\(bytes)")
            accepted += 1
        }
        #expect(accepted > 50)
    }

    @Test(arguments: [CopyOptions.Format.text, .csv, .binary])
    func copyData(format: CopyOptions.Format) throws {
        var options = CopyOptions()
        options.format = format
        options.escape = UInt8(ascii: "\\")
        let binary: [UInt8] = [
            0xFF, 13, 10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 4, 0, 0, 0, 1, 0, 0, 0, 1, 97, 0xFF, 0xFF,
        ]
        let lines = "1\t\"a\\\"\\\nb\"\r\n2\t\\N\n3\t\\x41\\101é\n\\.\n"
        let valid: [UInt8] = format == .binary ? Array("PGCOPY\n".utf8) + binary : Array(lines.utf8)
        func read(_ chunks: [[UInt8]]) -> Result<[[Datum]], SessionError> {
            Result { () throws(SessionError) in
                let columns = [ColumnSchema(name: "a", type: .integer), ColumnSchema(name: "b", type: .text)]
                let reader = try CopyReader(table: "t", columns, options)
                var batches: [Delta] = []
                for chunk in chunks {
                    batches += try chunk.withUnsafeBufferPointer { bytes throws(SessionError) in try reader.read(bytes)
                    }
                }
                batches += try reader.finish()
                return batches.flatMap { batch in
                    (0..<batch.count).map { row in batch.columns.map { $0.datum(at: row) } }
                }
            }
        }
        #expect(try read([valid]).get().count == (format == .binary ? 1 : 3))
        var dice = Dice(state: 4)
        for _ in 0..<2000 {
            let bytes = dice.damaged(valid)
            #expect(read([bytes]) == read(dice.chunks(bytes)), "\(bytes)")
        }
    }
}
