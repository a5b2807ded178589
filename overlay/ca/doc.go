// Package ca decides who belongs to a session. It provides identities, certificates, tokens and
// proofs of membership.
//
// Each session has its own CA, an [Authority], which runs in the launcher. Before it joins, a node
// knows only the [Pin] of the CA's key, and the name and secret of one [Token]. The node generates
// a key and sends it to a [Signer] with [Join]. It gets back an [Identity]: a certificate with the
// role and the site that the token names.
//
//	node                                          signer
//	TLS 1.3; checks the signer's chain by the pin <->
//	Join{token, certificate request, proof}        ->   proof: HMAC of this TLS session
//	                                              <-    Admitted{chain, time, proof of membership}
//
// The CA can admit any node. A hub can request a signer, with which it admits pilots of its own
// site for [HubValidity]. A node that joins at a public hub uses [LauncherProtocol], which only the
// launcher serves.
//
// A guest has an [Invitation] instead of a token. The launcher's [GuestList] makes each guest a site
// of its own.
//
// A certificate names a node by two URIs, zorilla://SITE.SESSION/node/ID and
// zorilla://SITE.SESSION/role/ROLE. The ID is the digest of the node's key. A proof of membership
// holds the same facts in about 100 bytes, so that it fits in a node's card (see package gossip). A
// [Verifier] caches valid proofs.
//
// The clocks of hosts may be wrong, so certificates are checked against the CA's time, which a node
// learns when it joins.
package ca
