internal import Connectors
internal import Coordination
internal import Foundation

/// A signed JSON Web Token (RFC 7519), with which a user of an identity provider logs in. Its claims count only after a
/// key of its issuer has verified the signature.
struct OpenIDToken {
    /// How far a provider's clock may be ahead, in seconds.
    private static let leeway: Double = 60
    /// The end of the year 9999.
    private static let secondsMax: Double = 253_402_300_799

    private let algorithm: OpenIDKey.Algorithm
    private let keyID: String?
    private let claims: [String: Any]
    /// The claims as the issuer wrote them.
    private let claimsText: String
    private let signed: [UInt8]
    private let signature: [UInt8]

    init(_ text: String) throws(OpenIDRefusal) {
        let parts: [Substring] = text.split(separator: ".", maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count == 3, let header: [String: Any] = Base64.decodeFromURL(parts[0]).flatMap(Self.object),
            let payload: [UInt8] = Base64.decodeFromURL(parts[1]), let claims: [String: Any] = Self.object(payload),
            let claimsText = String(validating: payload, as: UTF8.self),
            let signature: [UInt8] = Base64.decodeFromURL(parts[2])
        else { throw OpenIDRefusal(reason: "the token is not a signed JSON Web Token") }
        let known: [OpenIDKey.Algorithm] = OpenIDKey.Algorithm.all + OpenIDKey.Algorithm.shared
        guard let algorithm = known.first(where: { $0.name == header["alg"] as? String }) else {
            throw Self.refusal(ofAlgorithmBesides: known)
        }
        guard header["crit"] == nil else {
            throw OpenIDRefusal(reason: "the token needs extensions (crit) that this node does not know")
        }
        (self.algorithm, self.claims, self.signature) = (algorithm, claims, signature)
        self.claimsText = claimsText
        keyID = header["kid"] as? String
        signed = Array(text[..<parts[1].endIndex].utf8)
    }

    private static func refusal(ofAlgorithmBesides known: [OpenIDKey.Algorithm]) -> OpenIDRefusal {
        OpenIDRefusal(reason: "the token's algorithm is none of \(known.map(\.name).sorted().joined(separator: ", "))")
    }

    /// Parses a JSON object. Returns nil if the bytes are not one.
    static func object(_ bytes: [UInt8]) -> [String: Any]? {
        do {
            return try JSONSerialization.jsonObject(with: Data(bytes)) as? [String: Any]
        } catch {
            return nil
        }
    }

    /// Returns the providers that match the token's issuer and audience: OpenID Connect providers, or else applications
    /// that sign with their own keys.
    func providers(among providers: [IdentityProvider]) throws(OpenIDRefusal) -> [IdentityProvider] {
        // Google may leave the scheme out.
        let named: String? = (claims["iss"] as? String).map { $0 == "accounts.google.com" ? "https://" + $0 : $0 }
        var issuers: [IdentityProvider] = providers.filter { $0.key == nil && $0.issuer == named }
        if !issuers.isEmpty, algorithm.isShared { throw Self.refusal(ofAlgorithmBesides: OpenIDKey.Algorithm.all) }
        if issuers.isEmpty { issuers = providers.filter { $0.key != nil && ($0.issuer.isEmpty || $0.issuer == named) } }
        guard !issuers.isEmpty else {
            throw OpenIDRefusal(reason: "the token's issuer (iss) is that of no identity provider")
        }
        let audiences: [String] = claims["aud"] as? [String] ?? [claims["aud"] as? String].compactMap(\.self)
        let meant: [IdentityProvider] = issuers.filter { $0.audience.isEmpty || audiences.contains($0.audience) }
        guard !meant.isEmpty else { throw OpenIDRefusal(reason: "the token is for another audience (aud)") }
        return meant
    }

    func isSigned(byOneOf keys: [OpenIDKey]) -> Bool {
        keys.contains { (keyID == nil || $0.id == keyID) && $0.verifies(signature, of: signed, by: algorithm) }
    }

    /// The keys of an application have no ids, so the id that the token names does not count.
    func isSigned(byApplicationKey key: OpenIDKey) -> Bool { key.verifies(signature, of: signed, by: algorithm) }

    /// Returns who the token stands for at the time `now`, which is in seconds since 1970.
    func identity(of provider: IdentityProvider, now: Double) throws(OpenIDRefusal) -> OpenIDIdentity {
        guard let end: Double = (claims["exp"] as? NSNumber)?.doubleValue else {
            throw OpenIDRefusal(reason: "the token does not say when it expires (exp)")
        }
        guard now < end else { throw OpenIDRefusal(reason: "the token has expired") }
        if let start: Any = claims["nbf"], (start as? NSNumber)?.doubleValue ?? .infinity > now + Self.leeway {
            throw OpenIDRefusal(reason: "the token is not valid yet (nbf)")
        }
        guard let user: String = claim(provider.userClaim) as? String, !user.isEmpty else {
            throw OpenIDRefusal(
                reason: "the token names no user in its claim \(provider.userClaim), which must be a text")
        }
        // Many providers let people enter any email address, so an unverified address must not identify a user or a
        // role.
        let isVerified: Any? = claims["email_verified"]
        if [provider.userClaim, provider.rolesClaim].contains("email"),
            isVerified as? Bool == false || isVerified as? String == "false"
        {
            throw OpenIDRefusal(reason: "the token's email address is not verified")
        }
        let listed: Any? = claim(provider.rolesClaim)
        if listed == nil, provider.role == nil, (claims["_claim_names"] as? [String: Any])?[provider.rolesClaim] != nil
        {
            throw OpenIDRefusal(
                reason:
                    "the user has too many \(provider.rolesClaim) for a token; let the provider name only those of this application, or its roles"
            )
        }
        return OpenIDIdentity(
            provider: provider.name, user: user,
            roles: provider.role.map { [$0] } ?? Self.roles(in: listed, ofClaim: provider.rolesClaim),
            expires: Int64(min(end, Self.secondsMax) * 1e6), claims: claimsText)
    }

    /// Many providers send a text instead of a list if the user has only one group. A group's name may have spaces and
    /// commas, so a text is one name. Only OAuth's scopes are a list in a text, and a scope cannot have a space.
    private static func roles(in value: Any?, ofClaim claim: String) -> [String] {
        guard let text = value as? String else { return (value as? [Any])?.compactMap { $0 as? String } ?? [] }
        return ["scope", "scp"].contains(claim) ? text.split(separator: " ").map(String.init) : [text]
    }

    /// The claim of this name, or else at this path, such as `realm_access.roles`.
    private func claim(_ name: String) -> Any? {
        claims[name] ?? name.split(separator: ".").reduce(claims as Any?) { ($0 as? [String: Any])?[String($1)] }
    }
}
