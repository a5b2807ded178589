package runner

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// changeSite applies a change of one of the session's sites.
func (r *Runner) changeSite(c record.RunUpdated) {
	if c.Change == record.ChangeDropSite {
		r.session.DropSite(c.Site)
	} else {
		r.session.SetPilots(c.Site, provision.PilotCount{Pilots: c.Count, Cores: c.Cores})
	}
}

// findSite returns the site with the given name, unless it is unknown or dropped.
func (r *Runner) findSite(name string) (*sites.Site, error) {
	list := r.Sites()
	if i := slices.Index(sites.Names(list), name); i >= 0 {
		return list[i], nil
	}
	if r.session.IsDropped(name) {
		return nil, errors.New("the site has been dropped")
	}
	return nil, hint.Errorf(errors.New("the run has no such site"), "name one of %s", strings.Join(sites.Names(list), ", "))
}

// checkDropped returns an error if the session or one of its jobs cannot do without a site that the update u drops.
func (r *Runner) checkDropped(name string, u control.Update) error {
	site, err := r.findSite(name)
	if err != nil {
		return err
	}
	if site.Request().PublicPort != 0 {
		return errors.New("it has a public hub, which other sites or guests may need")
	}

	remaining := sites.NamesOf(append(r.Sites(), u.Add...), func(s *sites.Site) bool {
		present := r.session.Site(s.Name)
		hasFailed := present != nil && present.Failure() != nil
		return !hasFailed && !slices.Contains(u.Drop, s.Name)
	})
	if len(remaining) == 0 {
		return hint.Errorf(errors.New("no working site would be left"), "add another with --add-site, or stop the run with zorilla cancel")
	}

	for _, j := range r.jobs.all() {
		switch {
		case j.job.UsesFilesAt(name):
			return fmt.Errorf("run %s has its inputs or its results there", j.name)
		case !j.job.AllowsSite(name): // the job does not notice
		case j.job.Sweep == nil:
			return fmt.Errorf("run %s is not a sweep, so its workers cannot leave the site", j.name)
		case !slices.ContainsFunc(remaining, j.job.AllowsSite):
			return fmt.Errorf("run %s may use no other working site", j.name)
		}
	}
	return nil
}

// checkPilots returns the change that gives a site the number of pilots in u. The job is nil for an update of the session.
func (r *Runner) checkPilots(j *jobRun, name string, u control.Update) (change record.RunUpdated, err error) {
	if _, err := r.findSite(name); err != nil {
		return change, err
	}

	pilots := u.Pilots[name]
	site := r.session.Site(name)
	switch {
	case pilots < 1 || pilots > sites.MaxPilots:
		return change, fmt.Errorf("the number of pilots must be from 1 to %d", sites.MaxPilots)
	case slices.Contains(u.Drop, name):
		return change, errors.New("a site that is dropped gets no pilots")
	case j != nil && j.job.Sweep == nil:
		return change, errors.New("the run is not a sweep, so its pilots follow from its workers")
	case site == nil:
		return change, hint.Errorf(errors.New("the login has not ended"), "repeat the command in a moment")
	}

	count, err := site.Count(pilots)
	return record.RunUpdated{Change: record.ChangePilots, Site: name, Count: count.Pilots, Cores: count.Cores}, err
}
