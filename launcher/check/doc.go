// Package check implements "zorilla sites check". [Sites] logs in to each site and reports on its
// login, scratch space, Java, inner hosts and scheduler. It leaves nothing behind. [ProbeSite] also
// runs a small worker at a site.
package check
