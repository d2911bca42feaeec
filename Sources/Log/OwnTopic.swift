internal import CXXHash

extension EventLog {
    /// The name for one of Dataprism's own topics, if `wanted` has a part that a user chose. It is `wanted` itself if
    /// this log can have such a topic. Otherwise it is its beginning, with a hash of the whole.
    package func ownTopic(_ wanted: String) -> String {
        let bytes = Array(wanted.utf8)
        if bytes.count <= topicBytesMax, bytes.allSatisfy(TopicConfiguration.isAllowed) { return wanted }
        let beginning = bytes.prefix(while: TopicConfiguration.isAllowed).prefix(64)
        return String(decoding: beginning, as: UTF8.self) + "-" + String(XXH3_64bits(bytes, bytes.count), radix: 16)
    }
}
