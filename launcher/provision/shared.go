package provision

import (
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// This file has the rules that choose a cluster's shared directory. That is the session's directory on a file system
// that the head node probably shares with the compute nodes. Undelivered results and checkpoints wait there.

// HomeLimit is the number of bytes that a session stores in a home directory that the user has not named. Its quota is
// unknown.
const HomeLimit = 1_000_000_000

// sharedNone is the value of the site setting "shared" that forbids a shared directory.
const sharedNone = "none"

// namedShared returns the place for the shared directory that the sites file names, or "".
func namedShared(site *sites.Site) string {
	if site.Shared == sharedNone {
		return ""
	}
	return site.Shared
}

// needsShared reports whether a site's pilots can start only from a shared directory. They do if other users may see the
// job script, because the join token must then be in a private file.
func needsShared(site *sites.Site) bool { return site.Kind.PublicScripts && site.Shared != sharedNone }

// A SharedPlan says where to put a cluster's shared directory. If it has no place, the site gets none.
type SharedPlan struct {
	IsScratch    bool     // the session's directory on the head node is also the shared one
	Places       []string // otherwise, the directories to try, in order
	StartsPilots bool     // the pilot binary is there too, so the site fails if no place is usable
	HoldsToken   bool     // the pilots' join token is there, so the site also fails if no place is usable
	WhyNone      error    // why there is no place; nil if there is one
}

// The reasons why a site has no place for a shared directory.
var (
	errSharedNone   = errors.New(`the site has shared = "none"`)
	errSharedDenied = errors.New(policy.Path + " has shared = false")
	errNoHome       = errors.New("the login has no home directory")
)

// PlanShared returns the plan for a cluster whose head node has the given facts.
func PlanShared(site *sites.Site, head *host.Facts) SharedPlan {
	plan := SharedPlan{StartsPilots: needsShared(site), HoldsToken: hasTokenFile(site)}
	switch {
	case site.Shared == sharedNone:
		plan.WhyNone = errSharedNone
	case site.Shared != "":
		plan.Places = []string{site.Shared}
		plan.StartsPilots = true
	case head.Networked():
		plan.IsScratch = true
		plan.StartsPilots = true
	case head.InHomeDir: // the user has named that scratch directory
		plan.IsScratch = true
	case head.Policy.NoShared:
		plan.WhyNone = errSharedDenied
	default:
		plan.Places = head.SharedPlaces()
		if len(plan.Places) == 0 {
			plan.WhyNone = errNoHome
		}
	}
	return plan
}

// SharedHint is the hint for a site that lacks a usable shared directory.
func SharedHint(site string) string {
	return "name a directory that the nodes share with the login node: " + sites.SetFlag(site, "shared", "DIR")
}

// NoSharedError is the error of a site whose pilots would start from a shared directory, if it can have none.
func NoSharedError(site string, why error) error {
	return &gat.Error{Class: gat.Permanent, Op: "create the shared directory", Site: site, Err: why, Hint: SharedHint(site)}
}

// NoTokenFileError is the error of a site whose nodes show a job's files to other users, if it has no private place for
// the pilots' join token.
func NoTokenFileError(site string, why error) error {
	return &gat.Error{Class: gat.Permanent, Op: "store the pilots' join token", Site: site, Err: why, Hint: tokenFileHint(site)}
}

func tokenFileHint(site string) string {
	return "other users of a node can read its job scripts, so the join token needs a private file; " + SharedHint(site) +
		`, or the key shared in the sites file; shared = "none" puts the token in the script`
}

// ResultsRisk describes what endangers the results that wait at a site without a usable shared directory. It returns a
// clause.
func ResultsRisk(site *sites.Site, why error) string {
	if site.NoHub {
		return fmt.Sprintf("results of site %s that are not downloaded before their pilot exits are lost, because %v", site.Name, why)
	}
	return fmt.Sprintf("results that wait at site %s are lost if its login node restarts or its hub dies, because %v", site.Name, why)
}

// readableSpoolWarning returns the warning for a site whose nodes show the pilots' join token to other users.
func readableSpoolWarning(site string) string {
	return hint.Add("other users of a compute node can read the token in a pilot's job script, and join the run with it", SharedHint(site))
}
