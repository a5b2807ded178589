// Package plan describes what a run would do at each site: logins, files, ports,
// submissions and scripts. It logs in nowhere. Package provision does what is described
// here, so the two change together.
package plan
