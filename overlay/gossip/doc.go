// Package gossip is peer sampling after ARRG (Actualized Robust Random Gossip;
// Drost, Ogston, van Nieuwpoort, Bal, HPDC 2007): every node knows a few others, drawn
// from all of the session, and keeps them fresh by exchanging some with one of
// them every few seconds. A [Sampler] is one node's part in it.
//
//	every Period    A -> B  Exchange{A's card, some of A's entries}
//	                B -> A  ExchangeReply{B's card, some of B's entries}
//
// Each entry is a card that is signed by the node that it describes. A node verifies a card before
// it forwards it, and ignores a peer that sends an invalid card for a while. A card's age is not
// signed, because clocks differ. A node counts from the first age that it received for the card.
//
// Exchanges use existing links or go through hubs, as [Config].Reach decides. A Sampler never
// requests a new link. A partner that does not answer stays in the view, because the message may
// have been lost. The Sampler then retries once with a partner from its cache of recent partners
// that did answer. Entries expire by age.
//
// The view has two halves. The moving half follows ARRG: received entries replace the ones that
// were just sent, where possible. This preserves the number of copies of each card, so all nodes
// are about equally well known (Jelasity et al., TOCS 2007). The steady half holds the peers with
// the lowest values of a hash that only this node knows. It is a uniform sample, however often an
// attacker repeats an entry (Brahms; Bortnikov et al., Computer Networks 2009). A flood of entries
// can therefore fill only the moving half.
//
// The package is neither a membership list nor a failure detector, and opens no connection. It is
// pure: it has no clock, lock or I/O, and its randomness comes from a seed.
package gossip
