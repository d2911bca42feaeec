/// A SQLSTATE: the five characters by which PostgreSQL's clients tell errors apart.
///
/// The names are PostgreSQL's condition names (appendix A of its manual). Add a line for each one that you need.
package struct SQLState: Hashable, Sendable, CustomStringConvertible {
    package let text: String

    package init(_ text: String) { self.text = text }

    package var description: String { text }

    /// Whether a value caused the error: class 22.
    package var isDataException: Bool { text.hasPrefix("22") }

    package static var successfulCompletion: SQLState { "00000" }
    package static var warning: SQLState { "01000" }
    package static var connectionFailure: SQLState { "08006" }
    package static var transactionResolutionUnknown: SQLState { "08007" }
    package static var protocolViolation: SQLState { "08P01" }
    package static var featureNotSupported: SQLState { "0A000" }
    package static var invalidGrantOperation: SQLState { "0LP01" }
    package static var cardinalityViolation: SQLState { "21000" }
    package static var dataException: SQLState { "22000" }
    package static var stringDataRightTruncation: SQLState { "22001" }
    package static var numericValueOutOfRange: SQLState { "22003" }
    package static var nullValueNotAllowed: SQLState { "22004" }
    package static var invalidDatetimeFormat: SQLState { "22007" }
    package static var datetimeFieldOverflow: SQLState { "22008" }
    package static var invalidTimeZoneDisplacementValue: SQLState { "22009" }
    package static var invalidUseOfEscapeCharacter: SQLState { "2200C" }
    package static var sequenceGeneratorLimitExceeded: SQLState { "2200H" }
    package static var substringError: SQLState { "22011" }
    package static var divisionByZero: SQLState { "22012" }
    package static var invalidPrecedingOrFollowingSize: SQLState { "22013" }
    package static var invalidArgumentForNtileFunction: SQLState { "22014" }
    package static var intervalFieldOverflow: SQLState { "22015" }
    package static var invalidArgumentForNthValueFunction: SQLState { "22016" }
    package static var invalidRegularExpression: SQLState { "2201B" }
    package static var invalidArgumentForLogarithm: SQLState { "2201E" }
    package static var invalidArgumentForPowerFunction: SQLState { "2201F" }
    package static var invalidArgumentForWidthBucketFunction: SQLState { "2201G" }
    package static var invalidRowCountInLimitClause: SQLState { "2201W" }
    package static var invalidRowCountInResultOffsetClause: SQLState { "2201X" }
    package static var characterNotInRepertoire: SQLState { "22021" }
    package static var invalidParameterValue: SQLState { "22023" }
    package static var invalidEscapeSequence: SQLState { "22025" }
    package static var arraySubscriptError: SQLState { "2202E" }
    package static var invalidSQLJSONSubscript: SQLState { "22033" }
    package static var nonNumericSQLJSONItem: SQLState { "22036" }
    package static var singletonSQLJSONItemRequired: SQLState { "22038" }
    package static var invalidTextRepresentation: SQLState { "22P02" }
    package static var invalidBinaryRepresentation: SQLState { "22P03" }
    package static var badCopyFileFormat: SQLState { "22P04" }
    package static var untranslatableCharacter: SQLState { "22P05" }
    package static var nonstandardUseOfEscapeCharacter: SQLState { "22P06" }
    package static var notNullViolation: SQLState { "23502" }
    package static var foreignKeyViolation: SQLState { "23503" }
    package static var uniqueViolation: SQLState { "23505" }
    package static var checkViolation: SQLState { "23514" }
    package static var invalidTransactionState: SQLState { "25000" }
    package static var activeSQLTransaction: SQLState { "25001" }
    package static var readOnlySQLTransaction: SQLState { "25006" }
    package static var noActiveSQLTransaction: SQLState { "25P01" }
    package static var inFailedSQLTransaction: SQLState { "25P02" }
    package static var idleInTransactionSessionTimeout: SQLState { "25P03" }
    package static var invalidSQLStatementName: SQLState { "26000" }
    package static var invalidAuthorizationSpecification: SQLState { "28000" }
    package static var invalidPassword: SQLState { "28P01" }
    package static var dependentObjectsStillExist: SQLState { "2BP01" }
    package static var invalidCursorName: SQLState { "34000" }
    package static var externalRoutineException: SQLState { "38000" }
    package static var invalidSavepointSpecification: SQLState { "3B001" }
    package static var invalidCatalogName: SQLState { "3D000" }
    package static var invalidSchemaName: SQLState { "3F000" }
    package static var serializationFailure: SQLState { "40001" }
    package static var deadlockDetected: SQLState { "40P01" }
    package static var insufficientPrivilege: SQLState { "42501" }
    package static var syntaxError: SQLState { "42601" }
    package static var invalidName: SQLState { "42602" }
    package static var nameTooLong: SQLState { "42622" }
    package static var duplicateColumn: SQLState { "42701" }
    package static var ambiguousColumn: SQLState { "42702" }
    package static var undefinedColumn: SQLState { "42703" }
    package static var undefinedObject: SQLState { "42704" }
    package static var duplicateObject: SQLState { "42710" }
    package static var duplicateAlias: SQLState { "42712" }
    package static var duplicateFunction: SQLState { "42723" }
    package static var ambiguousFunction: SQLState { "42725" }
    package static var groupingError: SQLState { "42803" }
    package static var datatypeMismatch: SQLState { "42804" }
    package static var wrongObjectType: SQLState { "42809" }
    package static var invalidForeignKey: SQLState { "42830" }
    package static var cannotCoerce: SQLState { "42846" }
    package static var undefinedFunction: SQLState { "42883" }
    package static var generatedAlways: SQLState { "428C9" }
    package static var reservedName: SQLState { "42939" }
    package static var undefinedTable: SQLState { "42P01" }
    package static var undefinedParameter: SQLState { "42P02" }
    package static var duplicateCursor: SQLState { "42P03" }
    package static var duplicatePreparedStatement: SQLState { "42P05" }
    package static var duplicateSchema: SQLState { "42P06" }
    package static var duplicateTable: SQLState { "42P07" }
    package static var invalidColumnReference: SQLState { "42P10" }
    package static var invalidCursorDefinition: SQLState { "42P11" }
    package static var invalidFunctionDefinition: SQLState { "42P13" }
    package static var invalidTableDefinition: SQLState { "42P16" }
    package static var invalidObjectDefinition: SQLState { "42P17" }
    package static var indeterminateDatatype: SQLState { "42P18" }
    package static var invalidRecursion: SQLState { "42P19" }
    package static var windowingError: SQLState { "42P20" }
    package static var insufficientResources: SQLState { "53000" }
    package static var diskFull: SQLState { "53100" }
    package static var outOfMemory: SQLState { "53200" }
    package static var tooManyConnections: SQLState { "53300" }
    package static var configurationLimitExceeded: SQLState { "53400" }
    package static var programLimitExceeded: SQLState { "54000" }
    package static var statementTooComplex: SQLState { "54001" }
    package static var tooManyColumns: SQLState { "54011" }
    package static var tooManyArguments: SQLState { "54023" }
    package static var objectNotInPrerequisiteState: SQLState { "55000" }
    package static var objectInUse: SQLState { "55006" }
    package static var cantChangeRuntimeParam: SQLState { "55P02" }
    package static var lockNotAvailable: SQLState { "55P03" }
    package static var queryCanceled: SQLState { "57014" }
    package static var adminShutdown: SQLState { "57P01" }
    package static var cannotConnectNow: SQLState { "57P03" }
    package static var idleSessionTimeout: SQLState { "57P05" }
    package static var ioError: SQLState { "58030" }
    package static var undefinedFile: SQLState { "58P01" }
    package static var snapshotTooOld: SQLState { "72000" }
    package static var internalError: SQLState { "XX000" }
}

/// Lets tests write the five characters that a client sees. `make check` refuses such literals in other source files.
extension SQLState: ExpressibleByStringLiteral {
    package init(stringLiteral text: String) { self.init(text) }
}
