// Package picker decides which pieces of a file set each member of a swarm requests, and from which
// source. A piece is one chunk, or several small ones.
//
//	                 ┌─► importer ◄─► members of its site, among each other
//	origin (Seeder) ─┤      ▲▼
//	       (Tracker) └─► importer ◄─► members of its site, among each other
//
// The [Tracker] gives each member a few neighbours at its own site. The first members of a site are its
// importers, which also get importers of other sites as neighbours. Each imports a quarter of the pieces,
// so that no single network card limits the site. A small set has one importer for all pieces. The tracker
// does not know which member has which piece, so its work does not grow with the set, and a swarm
// continues without it.
//
// Each member has a [Picker], which asks every neighbour for the rarest piece that the neighbour has, as
// BitTorrent does. The [Seeder] makes the origin send every piece once before it sends any piece twice.
//
// A member relies on its seniors, the neighbours that joined before it:
//
//   - While a senior at the same site is working, the member imports only its own quarters. Each piece
//     therefore enters a site once.
//   - While a senior at another site is working, the member fetches from the origin only if the tracker
//     has selected it for that.
//   - Without a working senior, the member imports every piece that no working neighbour imports.
//
// These rules replace a dead importer without an election, and need no special case for a site that cannot
// reach other sites.
//
// The package is pure: it has no clock, lock or I/O. Package swarm moves the bytes, and package swarmsim
// runs thousands of pickers over a model of bandwidth.
package picker
