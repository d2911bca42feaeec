/// Keeps the JSON value `null` apart from SQL's NULL in the log. In a record, `null` means SQL's NULL, so statements
/// write a special string for the JSON value. No `json` or `jsonb` value can hold that string, because its first
/// character is U+0000.
package enum JSONNull {
    package static let written: String = #""\u0000dataprism:null""#
}
