package workload

import (
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
)

// A Setup has the lines that a site runs before its workers start.
type Setup struct {
	Lines    []string
	IsRemote bool // the site is another machine
}

// CheckSetup refuses a site whose setup builds a path from a variable of a batch job. Setup runs once for all workers of
// a pilot, without those variables, so /scratch/$USER/$SLURM_JOB_ID would name the user's whole directory.
func CheckSetup(site *sites.Site) error {
	if len(site.Setup) == 0 {
		return nil
	}
	c, err := command.Read("", []string{"bash", "-c", strings.Join(site.Setup, "\n")})
	if err != nil {
		return err
	}
	c.MayRead = func(string) bool { return false } // the scripts are at the site

	presence := func(name string) command.Presence {
		isOfJob := batchjob.IsJobVariable(name) && !batchjob.IsSetting(name)
		if isOfJob && name != "SLURM_TMPDIR" { // a pilot keeps that one
			return command.Unset
		}
		return command.MaybeSet
	}
	for _, read := range c.UnsetReads("", presence) {
		if read.Use == command.InPath && !read.MayBeAssigned {
			err := gat.SiteErrorf(site.Name, "setup builds a path from $%s, which is not set when it runs", read.Name)
			return hint.Errorf(err, "move that line to your script, which gets the variable, or use the worker's own $TMPDIR")
		}
	}
	return nil
}
