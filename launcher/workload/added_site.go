package workload

import (
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// CheckAddedSite returns an error if a job would not run correctly at a further site. The job was resolved for the present
// sites, without [Target].MoreSites. IsRemote reports whether a site is another machine.
func (j *Job) CheckAddedSite(site *sites.Site, present []*sites.Site, isRemote func(*sites.Site) bool) error {
	hasOwnLogin := func(s *sites.Site) bool { return !s.Kind.Here || len(s.Hosts) > 0 }
	isFirst := func(has func(*sites.Site) bool) bool { return has(site) && !slices.ContainsFunc(present, has) }
	keepsData := func(s *sites.Site) bool { return s.DataStaysAtSite }
	addsNoPackages := func(s *sites.Site) bool { return len(s.With) == 0 }
	hasSamePackages := func(s *sites.Site) bool {
		isComparable := addsNoPackages(s) && (isRemote(s) || !isRemote(site))
		return isComparable && slices.Equal(j.Packages.UsedAt(s.Name), j.Packages.UsedAt(site.Name))
	}
	lacksVariable := func(name string) bool { return !loginenv.SetupNames(site.Setup, name) }

	switch {
	case isFirst(isRemote), isFirst(hasOwnLogin):
		return errors.New("the run uses the files and software of this machine in place, and is not prepared for other machines")
	case !isRemote(site) && runtime.GOOS != "linux" && slices.ContainsFunc(present, isRemote):
		return errors.New("the run is prepared for Linux, and not for this machine")
	case !j.AllowsSite(site.Name):
		return errors.New("the run is restricted to the sites that it has started with")
	case j.readsFromSites():
		return errors.New("the run reads files at a site, which were checked only for the sites that it has started with")
	case j.HasSiteOut() && (keepsData(site) || slices.ContainsFunc(present, keepsData)):
		return errors.New(`the run writes its results to a site, and one of the sites has keep_data = "here"`)
	case site.Sandbox && !j.Untrusted:
		return errors.New("the site requires a sandbox, and the run is not prepared for one")
	case !addsNoPackages(site):
		return errors.New(`the run has not chosen its packages for the site's value of the key "with"`)
	case !slices.ContainsFunc(present, hasSamePackages):
		return errors.New("the run has chosen its packages only for the sites that it has started with")
	case site.Kind.Containers && j.Packages.Image() != nil:
		return errors.New("the site's pilots are containers, which cannot start the run's image")
	}
	if i := slices.IndexFunc(j.SetupVariables, lacksVariable); i >= 0 && isRemote(site) {
		return fmt.Errorf("the program gets $%s from the setup of its sites, and the setup of this site does not set it", j.SetupVariables[i])
	}
	return CheckSetup(site)
}

// readsFromSites reports whether the workers get files or values from some site.
func (j *Job) readsFromSites() bool {
	_, hasList := j.Request.Spec.listAtSite()
	_, hasTable := sites.ParsePath(j.Request.Spec.Table)
	hasInputs := slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Site != "" })
	readsValues := hasList || hasTable || len(j.SiteValues.Sites) > 0
	return readsValues || hasInputs
}

// UsesFilesAt reports whether the job reads its inputs from the named site, or writes its results there.
func (j *Job) UsesFilesAt(site string) bool {
	hasInputs := slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Site == site })
	return hasInputs || slices.Contains(j.SiteValues.Sites, site) || j.SiteOut.Site == site
}
