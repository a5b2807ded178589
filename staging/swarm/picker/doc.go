// Package picker decides who gives which piece of a file set to whom next. A piece is a chunk, or several
// small ones.
//
//	                 ┌─► importer ◄─► members of its site, among each other
//	origin (Seeder) ─┤      ▲▼
//	       (Tracker) └─► importer ◄─► members of its site, among each other
//
// The [Tracker] gives each member a few neighbours at its own site. The members that came first to a site are
// its importers, each for a quarter of the pieces, so that no single card limits the site; a small set has one for all.
// They also have importers of other sites as neighbours. The tracker knows nothing of who has which piece, so
// its work does not grow with the files, and a swarm goes on without it.
//
// Each member has a [Picker], which asks every neighbour for the rarest piece that this one has. The
// [Seeder] has the origin send every piece once before it sends any twice.
//
// The one rule: a member relies on its seniors, the neighbours that joined before it. While a senior of its
// site works, it takes only its own quarters from outside, so a piece enters a site once. While a senior of another site
// works, it leaves the origin to those that the tracker names. Whoever has no working senior imports all
// that no working neighbour does. So a dead importer is replaced without an election, and a site that reaches no other site
// needs no special case.
//
// The package is pure: no clock, lock or I/O. Package peers moves the bytes, and package swarmsim runs
// thousands of pickers over a model of bandwidth.
package picker
