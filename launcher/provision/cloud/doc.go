// Package cloud rents instances for a run, and leaves none behind.
//
// A [Site] does what package burst decides: one goroutine calls the provider, and one for each
// instance logs in there. Its [Hosts] start the agents, as on any SSH host. One instance is the
// head: it has the site's hub, which the other pilots call at its private address. The launcher
// logs in to each instance at its public address. So results count towards the traffic quota
// of the instance that made them, and any instance can take the head's place.
//
// With public_hub the head also takes calls of other sites' pilots. These do not follow to the
// next head, which has another address: their sites replace them.
//
// The one rule: an order is in the ledger, with its token and its money, before it is sent.
// [Client.Clean] needs only that ledger, and [Client.Reap] not even that.
package cloud
