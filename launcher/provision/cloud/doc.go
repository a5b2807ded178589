// Package cloud rents instances for a session, and terminates all of them afterwards.
//
// A [Renter] carries out the decisions of package budget. One goroutine calls the provider, and one
// goroutine per instance logs in there. Its [Hosts] start the agents, as on any SSH host.
//
// One instance is the head. It runs the site's hub, which the other pilots call at its private
// address. The launcher logs in to each instance at its public address, or at its private address
// if the site has no public ones. Results therefore count towards the traffic quota of the instance that
// produced them, and any instance can replace the head.
//
// While the launcher is away, the hub manages the site's part of the job. An instance without work hands its results
// to the hub and terminates, and the head remains until its lifetime ends. The hub accepts only as much as
// half of its own traffic quota. See also [Renter.TakeOver].
//
// With public = true the head also accepts pilots of other sites. These cannot follow to the next head,
// which has a different address, so their sites replace them.
//
// Each order is written to the ledger, with its token and its cost, before it is sent.
// [Client.Clean] needs only that ledger. [Client.Reap] needs no ledger at all.
package cloud
