import Actors
import Dataflow
import SQL
import Testing

/// More often than the compiler has threads.
@Test func aTrapInTheCompilerEndsOnlyItsStatement() async throws {
    _ = CrashFile.watch(path: "")
    for index in 1...6 {
        let error = await #expect(throws: SQLError.self) { try await SQLCompiler.inBackground(bytes: 1) { [0][index] } }
        #expect(error?.code == .internalError)
    }
    #expect(try await SQLCompiler.inBackground(bytes: 1) { 7 } == 7)
}
