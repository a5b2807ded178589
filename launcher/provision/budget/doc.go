// Package budget decides when a run rents instances, which ones, for how long, and when it
// gives them back. It is pure: package cloud drives it with a real provider, package burstsim
// with one that fails at every step.
//
// The one rule: money is reserved before it is spent. An order has an expiry, and before it is
// sent the most that its instances can cost until then is taken off the cap. Money comes back only
// on evidence. So the cap is a bound on the sum, not a filter on prices, and it holds by
// arithmetic, with nobody alive to watch. A provider's own budgets play no part: they lag
// by hours.
//
// The arithmetic rests on three clocks, each of which ends an instance without the launcher:
//
//	idle      in the guest: no agent is left, for there is no work and no result to keep
//	lifetime  in the guest, whatever runs there
//	expiry    at the provider, for a guest that hangs or never ran its user-data
//
// An instance goes through these states, and may skip any but the last:
//
//	booting > ready > serving > finishing > relaying > ending > gone
//
// A listing that lacks an instance ends no work: only the provider's word that it has ended,
// or its pilot's silence, does.
package budget
