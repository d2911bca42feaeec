/// In SQL, a `jsonb` column can be NULL or can hold the JSON value `null`, and the two differ. But the log stores a row
/// as a JSON object, in which `null` already means SQL's NULL. So statements such as INSERT write this special string
/// for the JSON value, and the decoder turns it back. No `json` or `jsonb` value can hold the string, because its first
/// character is U+0000.
package enum JSONNull {
    package static let written: String = #""\u0000dataprism:null""#
}
