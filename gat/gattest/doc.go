// Package gattest is the conformance suite for backends. It tests the contract of [gat.Login] and its
// optional abilities. A backend's own test only has to describe how to log in:
//
//	func TestConformance(t *testing.T) {
//		gattest.Test(t, gattest.Harness{Open: open, Dir: t.TempDir(), Find: gattest.Processes})
//	}
//
// The suite accesses a site through the gat interfaces. It runs about a dozen tiny tools there, which are
// written for a Unix shell (see [Shell]) and are simple enough for an in-memory site to imitate. The
// exception is Harness.Find, which searches the site's processes directly for leftovers and secrets. A
// test that the login or the site cannot support is skipped, and the reason is logged.
package gattest
