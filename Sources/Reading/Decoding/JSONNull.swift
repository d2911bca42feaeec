/// In a record, `null` is SQL's NULL. So statements write this string for the JSON value null. No `json` or `jsonb` value can
/// hold it, because of its first character.
package enum JSONNull {
    package static let written: String = #""\u0000dataprism:null""#
}
