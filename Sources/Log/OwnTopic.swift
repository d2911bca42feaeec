internal import CXXHash

// Makes valid names for Dataprism's own topics where a part of the name comes from a user, such as a sink's name. That
// part may be too long, or have characters that a topic's name may not have.

extension EventLog {
    /// Returns `wanted` if this log can have such a topic. Otherwise it returns the beginning of `wanted`, with a hash
    /// of the whole.
    package func ownTopic(_ wanted: String) -> String {
        let bytes = Array(wanted.utf8)
        if bytes.count <= topicBytesMax, bytes.allSatisfy(TopicConfiguration.isAllowed) { return wanted }
        let beginning = bytes.prefix(while: TopicConfiguration.isAllowed).prefix(64)
        return String(decoding: beginning, as: UTF8.self) + "-" + String(XXH3_64bits(bytes, bytes.count), radix: 16)
    }
}
