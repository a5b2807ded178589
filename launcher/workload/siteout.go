package workload

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// checkSiteOut checks the directory of "--out SITE:/PATH" at its site. The site's hub checks it again when it creates it.
func (r *resolver) checkSiteOut() error {
	typed, ok := sites.ParsePath(r.spec.Out)
	if !ok {
		return nil
	}
	if r.spec.WantsGuests() {
		return hint.Errorf(fmt.Errorf("--out %v: guests cannot write to your sites", typed), "omit --guests, or write the results to this machine")
	}

	at, err := r.target.Data.Locate(sites.Path{Site: typed.Site, Path: path.Clean(typed.Path)})
	if err != nil {
		return fmt.Errorf("--out %v: %w", typed, err)
	}
	r.job.Out = ""
	r.job.SiteOut = at

	isFirst := r.spec.Earlier == nil && len(r.spec.Repeats) == 0
	state, err := r.target.Data.Files.CheckWritable(at)
	switch earlier := r.spec.Earlier; {
	case err != nil: // the error is explained below
	case isFirst && state == sitefiles.DirUsed:
		err = hint.Errorf(errors.New("the directory is not empty"), "remove it, or choose another directory with --out %s:/PATH", typed.Site)
	case earlier != nil && !earlier.Resume && !earlier.Same:
		r.job.SiteOutFiles, err = listTaskFiles(r.target.Data.Files, at)
	}
	if err != nil {
		return fmt.Errorf("--out %v: %w", typed, err)
	}
	return nil
}

// globSpecial matches the characters that have a meaning in a pattern.
var globSpecial = lazyregexp.New(`[*?[\]{}\\]`)

// listTaskFiles returns the value of [Job].SiteOutFiles.
func listTaskFiles(files sitefiles.Client, dir sites.Path) ([]string, error) {
	found, err := files.Glob(sites.Path{Site: dir.Site, Path: globSpecial.ReplaceAllString(dir.Path, `\$0`) + "/task-*/**"})
	for i, name := range found {
		found[i] = strings.TrimPrefix(name, dir.Path+"/")
	}
	return found, err
}
