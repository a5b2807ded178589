package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/renv"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A renvSource is a project with a renv.lock. Hosts get R and the packages from conda.
type renvSource struct {
	o       *Options
	project *renv.Project
	r       string   // the version of R on this machine; empty if there is no R
	added   []string // conda specs from --with, which take precedence over the project's versions
}

func isRenvLock(name string) bool { return name == renv.LockName }

// findRenv returns the renv project of a command that may run R, or nil.
func (o *Options) findRenv() (interpreterSource, error) {
	calls := o.invocationsOf(inR)
	chosen := o.chosen(isRenvLock)
	lock := chosen
	for _, call := range calls {
		lock = cmp.Or(lock, o.nearestTo(call.dir, renv.LockName))
	}
	lock = cmp.Or(lock, o.nearest(renv.LockName))
	switch {
	case lock == "":
		o.warnOfSiteR(calls)
		return nil, nil
	case chosen == "" && len(calls) == 0 && !inR.isUsedBy(o.Calls) && !o.mayNeedInstallation():
		return nil, nil
	}
	program := "Rscript"
	if len(calls) > 0 {
		program = calls[0].program
	}
	path, prefix := o.lookPath(program)
	if path == "" && chosen == "" && len(calls) == 0 {
		return nil, nil // the command cannot run R on this machine either
	}
	s := &renvSource{o: o, r: versionOfR(path)}
	var err error
	if s.project, err = renv.Open(filepath.Dir(lock), s.r, o.Getenv); err != nil {
		return nil, err
	}
	if prefix != "" && chosen == "" && !s.project.Activated() {
		return nil, nil // R uses the packages of its conda environment
	}
	if s.project.Activated() {
		o.required = append(o.required, filepath.Join(s.project.Dir, ".Rprofile"), filepath.Join(s.project.Dir, "renv", "activate.R"))
	}
	return s, nil
}

// warnOfSiteR warns if R code loads packages, and workers will get them from the site's own R.
func (o *Options) warnOfSiteR(calls []invocation) {
	ownR := func(site Site) bool {
		isR := func(spec string) bool { return renv.IsCondaName(conda.NameOf(spec)) }
		return !site.Local && !slices.ContainsFunc(slices.Concat(o.With, site.With), isR)
	}
	if len(calls) == 0 || o.hasCondaProject() || !slices.ContainsFunc(o.Sites, ownR) {
		return
	}
	code := ""
	for _, call := range calls {
		code += call.code(".R")
	}
	names := renv.Loaded(code)
	if len(names) == 0 {
		return
	}
	text := fmt.Sprintf("there is no renv.lock, so workers at other sites use the site's own R and its version of %s", strings.Join(names, ", "))
	o.Warn(hint.Add(text, "to send your versions, run renv::init() in R; for the newest ones, add --with r-"+strings.ToLower(strings.Join(names, " --with r-"))))
}

var versionInR = lazyregexp.New(`version (\d+\.\d+\.\d+)`)

// versionOfR returns the version of the program R or Rscript at path, or "" if it reports none.
func versionOfR(path string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "--version")
	cmd.WaitDelay = time.Second
	out, _ := cmd.CombinedOutput() // old versions print to standard error
	if m := versionInR.FindSubmatch(out); m != nil {
		return string(m[1])
	}
	return ""
}

func (s *renvSource) label() string           { return labelWith(renv.LockName, s.added) }
func (s *renvSource) programs() Programs      { return AnyProgram }
func (s *renvSource) claims(name string) bool { return renv.IsCondaName(name) }

// extended implements [extensibleSource].
func (s *renvSource) extended(specs []string) source {
	c := *s
	c.added = specs
	return &c
}

// installed implements [installedSource]. In a worker's copy of the project, renv starts as usual and finds
// the library of the original project.
func (s *renvSource) installed() (*installation, error) {
	p := s.project
	if p.Library == "" {
		if s.r == "" || p.Activated() {
			return nil, nil
		}
		return &installation{}, nil // R uses the user's own library
	}
	in := &installation{Dirs: []string{p.Library}, Untrusted: s.o.Untrusted.IsSet()} // the library has links to renv's cache
	if rel, ok := s.o.inProject(p.LibraryRoot); ok {
		in.Links = []wire.Link{{Path: rel, Target: p.LibraryRoot}}
	} else {
		in.Env = []string{"RENV_PATHS_LIBRARY=" + p.LibraryRoot}
	}
	return in, nil
}

// identify implements [source].
func (s *renvSource) identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q %q %v\n", s.project.R, s.r, s.added, s.project.Activated())
	s.o.identifyCondaSettings(w)
	for _, p := range s.project.Packages {
		fmt.Fprintln(w, p)
		if p.Dir == "" {
			continue
		}
		info, err := os.Stat(filepath.Join(p.Dir, "DESCRIPTION")) // each installation writes this file
		if err != nil {
			return err
		}
		fmt.Fprintln(w, info.ModTime().UnixNano())
	}
	return nil
}

// prepare implements [source].
func (s *renvSource) prepare(w *preparation) error {
	project := s.withoutAdded()
	list, err := s.solve(w, project)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(p condaPackage) bool { return buildOf(p).Downloads() })
	copies, differences := project.Compare(buildsOf(list))
	s.warnOfR(w, versionIn(list, renv.Base))
	s.warnOfLock(w)
	warnOfDifferences(w, differences)

	if err := w.addConda(list, condaPrefix); err != nil {
		return err
	}
	w.activateConda(condaPrefix)
	for _, p := range copies {
		if err := w.addDir(p.Dir, "library/"+p.Name); err != nil {
			return err
		}
	}
	if len(copies) > 0 {
		// A copy replaces the version that another conda package depends on.
		const replace = `for dir in library/*; do [ ! -e "$0/$dir" ] || mv "$0/$dir" "$1"; mv "$dir" "$0/$dir"; done`
		w.recipe.Steps = append(w.recipe.Steps, install.Step{Argv: []string{"sh", "-ec", replace, condaPrefix + "/lib/R", install.Temp}})
	}
	w.recipe.Env = append(w.recipe.Env,
		"R_LIBS=",
		// R reads these files from the home directory at the site, unless they are named explicitly.
		"R_ENVIRON_USER=.Renviron",
		"R_PROFILE_USER=.Rprofile",
		// Make renv/activate.R do nothing. Old versions of renv know only the second variable.
		"RENV_CONFIG_AUTOLOADER_ENABLED=FALSE",
		"RENV_ACTIVATE_PROJECT=FALSE",
		"RENV_CONFIG_USER_PROFILE=FALSE",
		// Keep the packages visible and the home directory clean if the program calls renv itself.
		"RENV_CONFIG_SANDBOX_ENABLED=FALSE",
		"RENV_PATHS_ROOT="+install.Cache+"/renv",
		"RENV_PATHS_LIBRARY="+install.Cache+"/renv/library",
	)
	return nil
}

// addDir adds the directory of an installed package to the set as dst, or to the estimate of a plan.
func (w *preparation) addDir(dir, dst string) error {
	if !w.planOnly {
		w.add(dir, dst)
		return nil
	}
	size, err := sizeOf(dir)
	w.set.Bytes += size
	w.estimate.Count++
	return err
}

// adds reports whether --with names the conda package.
func (s *renvSource) adds(name string) bool {
	return slices.ContainsFunc(s.added, func(spec string) bool { return conda.NameOf(spec) == name })
}

// withoutAdded returns the project without the packages that --with replaces.
func (s *renvSource) withoutAdded() *renv.Project {
	p := *s.project
	p.Packages = slices.DeleteFunc(slices.Clone(p.Packages), func(pkg renv.Package) bool { return s.adds(pkg.CondaName()) })
	return &p
}

// solve returns the conda packages for a project. It searches the channels once, and runs the solver once,
// or twice if the project's versions conflict in conda.
func (s *renvSource) solve(w *preparation, project *renv.Project) ([]condaPackage, error) {
	names := []string{renv.Base}
	var channels []string
	for _, p := range project.Packages {
		names = append(names, p.CondaName())
		if p.Bioconductor {
			channels = []string{"conda-forge", "bioconda"}
		}
	}
	found, err := w.searchConda(names, channels)
	if err != nil && channels != nil && w.ctx.Err() == nil {
		w.warn("the packages of Bioconductor are not available, because the search in the channel bioconda failed: " + err.Error())
		channels = nil
		found, err = w.searchConda(names, channels)
	}
	if err != nil {
		return nil, err
	}
	available := buildsOf(found)
	specs := s.added
	r := ""
	if !s.adds(renv.Base) {
		r = renv.SelectR(cmp.Or(project.R, s.r), available)
		specs = append(slices.Clip(specs), strings.TrimSuffix(renv.Base+"="+r, "="))
	} else if r, err = w.solvedR(condaRequest{Specs: specs, Channels: channels}); err != nil {
		return nil, err
	}
	selection := project.Select(r, available)
	list, err := w.solveConda(condaRequest{Specs: slices.Concat(specs, selection.Exact), Channels: channels})
	if err != nil && w.ctx.Err() == nil && !slices.Equal(selection.Exact, selection.Relaxed) {
		return w.solveConda(condaRequest{Specs: slices.Concat(specs, selection.Relaxed), Channels: channels})
	}
	return list, err
}

// solvedR returns the version of R in the solution of a request.
func (w *preparation) solvedR(r condaRequest) (string, error) {
	list, err := w.solveConda(r)
	if err != nil {
		return "", err
	}
	if version := versionIn(list, renv.Base); version != "" {
		return version, nil
	}
	return "", errors.New("the conda packages do not include R")
}

func buildOf(p condaPackage) renv.Build {
	return renv.Build{Name: p.Name, Version: p.Version, Depends: p.Depends}
}

func buildsOf(list []condaPackage) (builds []renv.Build) {
	for _, p := range list {
		builds = append(builds, buildOf(p))
	}
	return builds
}

// warnOfR warns if the workers' version r of R is not that of the lock file or of this machine.
func (s *renvSource) warnOfR(w *preparation, r string) {
	switch locked := s.project.R; {
	case locked != "" && r != locked && !s.adds(renv.Base):
		w.warn(hint.Add(fmt.Sprintf("renv.lock has R %s, which conda lacks, so workers get R %s", locked, r), "to choose another version, add --with r-base=VERSION"))
	case s.r != "" && r != s.r:
		w.warn(hint.Add(fmt.Sprintf("this machine has R %s, but workers get R %s", s.r, r), "add --with r-base="+s.r))
	}
}

// warnOfLock warns if R on this machine does not use the versions in the lock file.
func (s *renvSource) warnOfLock(w *preparation) {
	if s.r != "" && len(s.project.Packages) > 0 && !s.project.Activated() {
		w.warn(hint.Add("workers get the packages of renv.lock, but R on this machine may use other versions, because .Rprofile does not activate renv", "run renv::activate() in R"))
	}
	var stale []string
	for _, p := range s.project.Packages {
		if p.Locked != "" && p.Locked != p.Version {
			stale = append(stale, fmt.Sprintf("%s %s instead of %s", p.Name, p.Version, p.Locked))
		}
	}
	if len(stale) > 0 {
		w.warn(hint.Add("the project's library differs from renv.lock, and its versions are used: "+strings.Join(stale, ", "), "run renv::snapshot() or renv::restore() in R"))
	}
}

// warnOfDifferences lists the R packages that workers lack, or get in another version.
func warnOfDifferences(w *preparation, differences []renv.Difference) {
	var missing, other []string
	advice := "to use the site's own R and packages, add --packages none"
	for _, d := range differences {
		name := d.Name + " " + d.Version
		if d.Unreleased {
			name += " (not from CRAN or Bioconductor)"
		}
		if d.Conda == "" {
			missing = append(missing, name)
		} else {
			other = append(other, fmt.Sprintf("%s instead of %s", d.Name+" "+d.Conda, strings.TrimPrefix(name, d.Name+" ")))
		}
		if d.Dir == "" {
			advice = "run renv::restore() in R, so that packages without compiled code can be sent from your library"
		}
	}
	if len(missing) > 0 {
		w.warn(hint.Add("workers do not get these R packages, because conda lacks them: "+strings.Join(missing, ", "), advice))
	}
	if len(other) > 0 {
		w.warn(hint.Add("workers get other versions of R packages, because conda cannot install yours: "+strings.Join(other, ", "),
			`to use the same version here, run renv::install("NAME@VERSION") and renv::snapshot() in R`))
	}
}
