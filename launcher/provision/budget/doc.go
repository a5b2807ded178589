// Package budget decides when a session rents instances, which types, for how long, and when it
// releases them. It is pure: package cloud drives it with a real provider, and package budgetsim
// with one that fails at every step.
//
// Money is reserved before it is spent. Each order has an expiry time. Before the order is sent, the
// most that its instances can cost until then is subtracted from the cap. A reservation is released
// only when the provider confirms that it is not needed. The cap therefore limits the total cost even
// if the launcher dies. A provider's own budgets are not used, because they lag by hours.
//
// Three timers each end an instance without the launcher:
//
//	idle      on the instance, when all agents have left for lack of work and results
//	lifetime  on the instance, whatever runs there
//	expiry    at the provider, for an instance that hangs or never ran its user-data
//
// An instance goes through these states, and may skip any but the last:
//
//	booting > ready > serving > finishing > relaying > ending > gone
//
// The head is the instance that runs the site's hub. It holds the results while the launcher is away, so money that the
// other instances do not need extends its lifetime; see [Config.HeadLifetime].
//
// Money is not spent twice on the same mistake. A refusal that no other request can avoid stops the site, and so
// does an order whose instances all fail before any pilot of the site has joined.
//
// An instance that is missing from a listing is not considered gone. The provider must report that it
// is terminated, or accept a call to terminate it and then omit it from listings for [iaas.Lag].
package budget
