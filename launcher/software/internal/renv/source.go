package renv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A Source is a project with a renv.lock. Hosts get R and the packages from conda.
type Source struct {
	o       *source.Query
	project *Project
	r       string // the version of R on this machine; empty if there is no R
	// libraries lists the user's own libraries, if a local run loads their packages instead of those of renv.
	libraries []string
	added     []string // conda specs from --with, which take precedence over the project's versions
}

func IsLock(name string) bool { return name == LockName }

// Find returns the renv project of a command that may run R, or nil.
func Find(o *source.Query) (source.Interpreter, error) {
	calls := o.InvocationsOf(source.R)
	chosen := o.Chosen(IsLock)
	lock := chosen
	for _, call := range calls {
		lock = cmp.Or(lock, o.NearestTo(call.Dir, LockName))
	}
	lock = cmp.Or(lock, o.Nearest(LockName))
	implied := chosen == "" && len(calls) == 0
	switch {
	case lock == "":
		warnOfSiteR(o, calls)
		return nil, nil
	case implied && !source.R.IsUsedBy(o.Calls) && !o.MayNeedInstallation():
		return nil, nil
	}
	program := "Rscript"
	if len(calls) > 0 {
		program = calls[0].Program
	}
	path, prefix := o.LookPath(program)
	if path == "" && chosen == "" && len(calls) == 0 {
		return nil, nil // the command cannot run R on this machine either
	}
	for _, path := range usersFiles(o.Getenv) {
		o.Untrusted.Name(path)
	}

	s := &Source{o: o, r: versionOfR(o, path)}
	var err error
	if s.project, err = Open(filepath.Dir(lock), s.r, o.Getenv, o.ReadText); err != nil {
		return nil, err
	}
	if prefix != "" && chosen == "" && !s.project.Activated() {
		return nil, nil // R uses the packages of its conda environment
	}
	mayAskR := chosen == "" && !o.Untrusted.IsSet() && o.HasOtherMachines()
	if mayAskR && s.ignoresLock() {
		s.libraries = usersLibraries(o, path)
		s.project.UseLibraries(s.libraries)
	}
	if s.project.Activated() {
		o.Required = append(o.Required, filepath.Join(s.project.Dir, ".Rprofile"), filepath.Join(s.project.Dir, "renv", "activate.R"))
	}
	return s, nil
}

// warnOfSiteR warns if R code loads packages, and workers will get them from the site's own R.
func warnOfSiteR(o *source.Query, calls []source.Invocation) {
	ownR := func(site source.Site) bool {
		isR := func(spec string) bool { return IsCondaName(conda.NameOf(spec)) }
		return !site.Local && !slices.ContainsFunc(slices.Concat(o.With, site.With), isR)
	}
	if len(calls) == 0 || o.HasCondaProject() || !slices.ContainsFunc(o.Sites, ownR) {
		return
	}
	names := LoadedBy(o)
	if len(names) == 0 {
		return
	}
	text := fmt.Sprintf("there is no renv.lock, so workers at other sites use the site's own R and its version of %s", strings.Join(names, ", "))
	o.Warn(hint.Add(text, "to send your versions, run renv::init() in R; for the newest ones, add --with r-"+strings.ToLower(strings.Join(names, " --with r-"))))
}

// codeOf returns the R code that the command runs.
func codeOf(o *source.Query) (code string) {
	for _, call := range o.InvocationsOf(source.R) {
		code += o.Code(call, ".R")
	}
	return code
}

// LoadedBy returns the packages that the command's R code loads.
func LoadedBy(o *source.Query) []string { return Loaded(codeOf(o)) }

// usersLibraries returns the directories in which the program R or Rscript at path searches packages without renv. It
// returns none if the answer is unknown. The project must be trusted, because R reads its .Renviron.
func usersLibraries(o *source.Query, path string) []string {
	args := []string{"--no-init-file", "--slave", "-e", "writeLines(.libPaths())"}
	out, err := o.Tools.Run(context.Background(), tool.Command{Program: path, Args: args, Dir: o.Dir, IsQuestion: true})
	if err != nil {
		return nil
	}
	lines := strings.FieldsFunc(string(out.Stdout), func(c rune) bool { return c == '\n' || c == '\r' })
	return slices.DeleteFunc(lines, func(line string) bool { return !filepath.IsAbs(line) })
}

// ignoresLock reports whether a local run is known to load the user's packages, and not those of renv.
func (s *Source) ignoresLock() bool {
	if s.r == "" || s.project.Activated() {
		return false
	}
	code := codeOf(s.o)
	choosesLibrary := strings.Contains(code, "renv") || strings.Contains(code, ".libPaths")
	return code != "" && !choosesLibrary
}

var versionInR = lazyregexp.New(`version (\d+\.\d+\.\d+)`)

// versionOfR returns the version of the program R or Rscript at path, or "" if it reports none.
func versionOfR(o *source.Query, path string) string {
	out, _ := o.Tools.ForUser().Run(context.Background(), tool.Command{Program: path, Args: []string{"--version"}, Dir: o.Dir, IsQuestion: true})
	if m := versionInR.FindSubmatch(append(out.Stdout, out.Stderr...)); m != nil { // old versions print to standard error
		return string(m[1])
	}
	return ""
}

func (s *Source) Label() string { return source.LabelWith(LockName, s.added) }

func (s *Source) Programs() source.Programs { return source.AnyProgram }

func (s *Source) Claims(name string) bool { return IsCondaName(name) }

// Extended implements [source.Extensible].
func (s *Source) Extended(specs []string) source.Source {
	c := *s
	c.added = specs
	return &c
}

// Installed implements [source.Installed]. In a worker's copy of the project, renv starts as usual and finds
// the library of the original project.
func (s *Source) Installed() (*source.Installation, error) {
	p := s.project
	if p.Library == "" {
		if s.r == "" || p.Activated() {
			return nil, nil
		}
		return &source.Installation{}, nil // R uses the user's own library
	}
	if s.o.Untrusted.IsSet() { // the library has links, which may lead anywhere
		return &source.Installation{Untrusted: true}, nil
	}

	in := &source.Installation{Dirs: []string{p.Library}}
	if rel, ok := s.o.InProject(p.LibraryRoot); ok {
		in.Links = []wire.Link{{Path: rel, Target: p.LibraryRoot}}
	} else {
		in.Env = []string{"RENV_PATHS_LIBRARY=" + p.LibraryRoot}
	}
	return in, nil
}

// Identify implements [source.Source].
func (s *Source) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q %q %v\n", s.project.R, s.r, s.added, s.project.Activated())
	if wanted := s.wantedR(); wanted != cmp.Or(s.project.R, s.r) {
		fmt.Fprintln(w, wanted)
	}
	conda.IdentifySettings(s.o, w)
	for _, p := range s.project.Packages {
		fmt.Fprintln(w, p)
		if p.Dir == "" {
			continue
		}
		if err := s.o.CheckEnvironment(p.Dir); err != nil {
			return err
		}
		info, err := os.Stat(filepath.Join(p.Dir, "DESCRIPTION")) // each installation writes this file
		if err != nil {
			return err
		}
		fmt.Fprintln(w, info.ModTime().UnixNano())
	}
	return nil
}

// Plan implements [source.Source].
func (s *Source) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	project := s.withoutAdded()
	list, err := s.solve(w, project)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(p conda.Package) bool { return buildOf(p).Downloads() })
	copies, differences := project.Compare(buildsOf(list))
	s.compareR(w, conda.VersionIn(list, Base))
	s.warnOfLock(w)
	s.reportDifferences(w, differences)

	if err := w.Install(list, conda.Prefix); err != nil {
		return err
	}
	w.Activate(conda.Prefix)
	for _, p := range copies {
		w.Add(p.Dir, "library/"+p.Name)
	}
	if len(copies) > 0 {
		// A copy replaces the version that another conda package depends on.
		const replace = `for dir in library/*; do [ ! -e "$0/$dir" ] || mv "$0/$dir" "$1"; mv "$dir" "$0/$dir"; done`
		w.AddSteps(install.Step{Argv: []string{"sh", "-ec", replace, conda.Prefix + "/lib/R", install.Temp}})
	}
	w.Recipe.Env = append(w.Recipe.Env,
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

// adds reports whether --with names the conda package.
func (s *Source) adds(name string) bool {
	return slices.ContainsFunc(s.added, func(spec string) bool { return conda.NameOf(spec) == name })
}

// withoutAdded returns the project without the packages that --with replaces.
func (s *Source) withoutAdded() *Project {
	p := *s.project
	p.Packages = slices.DeleteFunc(slices.Clone(p.Packages), func(pkg Package) bool { return s.adds(pkg.CondaName()) })
	return &p
}

// solve returns the conda packages for a project. It searches the channels once, and runs the solver once,
// or twice if the project's versions conflict in conda.
func (s *Source) solve(w *conda.Preparer, project *Project) ([]conda.Package, error) {
	names := []string{Base}
	var channels []string
	for _, p := range project.Packages {
		names = append(names, p.CondaName())
		if p.Bioconductor {
			channels = []string{"conda-forge", "bioconda"}
		}
	}

	found, err := w.Search(names, channels)
	if err != nil && channels != nil && w.Ctx.Err() == nil {
		w.Warn("the packages of Bioconductor are not available, because the search in the channel bioconda failed: " + err.Error())
		channels = nil
		found, err = w.Search(names, channels)
	}
	if err != nil {
		return nil, err
	}

	available := buildsOf(found)
	specs := s.added
	r := ""
	if !s.adds(Base) {
		r = SelectR(s.wantedR(), available)
		specs = append(slices.Clip(specs), strings.TrimSuffix(Base+"="+r, "="))
	} else if r, err = solvedR(w, conda.Request{Specs: specs, Channels: channels}); err != nil {
		return nil, err
	}

	selection := project.Select(r, available)
	list, err := w.Solve(conda.Request{Specs: slices.Concat(specs, selection.Exact), Channels: channels})
	if err != nil && w.Ctx.Err() == nil && !slices.Equal(selection.Exact, selection.Relaxed) {
		return w.Solve(conda.Request{Specs: slices.Concat(specs, selection.Relaxed), Channels: channels})
	}
	return list, err
}

// solvedR returns the version of R in the solution of a request.
func solvedR(w *conda.Preparer, r conda.Request) (string, error) {
	list, err := w.Solve(r)
	if err != nil {
		return "", err
	}
	if version := conda.VersionIn(list, Base); version != "" {
		return version, nil
	}
	return "", errors.New("the conda packages do not include R")
}

func buildOf(p conda.Package) Build {
	return Build{Name: p.Name, Version: p.Version, Depends: p.Depends}
}

func buildsOf(list []conda.Package) (builds []Build) {
	for _, p := range list {
		builds = append(builds, buildOf(p))
	}
	return builds
}

// isInstalled reports whether the R of this machine has packages of the project, so that a local run can load them.
func (s *Source) isInstalled() bool {
	return slices.ContainsFunc(s.project.Packages, func(p Package) bool { return p.Dir != "" })
}

// wantedR returns the version of R for the workers, or "" if any will do. It is that of the lock file, unless a local
// run uses another minor version.
func (s *Source) wantedR() string {
	if s.isInstalled() && Minor(s.r) != Minor(s.project.R) {
		return s.r
	}
	return cmp.Or(s.project.R, s.r)
}

// compareR reports if the workers' version r of R is not that of the lock file or of this machine.
func (s *Source) compareR(w *conda.Preparer, r string) {
	isOtherMinor := s.isInstalled() && Minor(r) != Minor(s.r)
	isLocked := s.project.R != "" && s.wantedR() == s.project.R
	switch chosen := s.adds(Base); {
	case isOtherMinor && !chosen:
		w.Differ(source.Difference{
			Problem: "conda lacks your version of R",
			Items:   []source.Item{{Text: fmt.Sprintf("workers would get %s instead of %s", r, s.r), Through: source.Uses(source.Program, "R", "Rscript")}},
			Advice:  "to accept that, add --with r-base=" + r + "; " + useSite,
		})
	case isLocked && r != s.project.R && !chosen:
		w.Warn(hint.Add(fmt.Sprintf("renv.lock has R %s, which conda lacks, so workers get R %s", s.project.R, r), "to choose another version, add --with r-base=VERSION"))
	case s.r != "" && r != s.r:
		w.Warn(hint.Add(fmt.Sprintf("this machine has R %s, but workers get R %s", s.r, r), "add --with r-base="+s.r))
	}
}

const useSite = "to use the site's own R and packages, add --packages none"

// warnOfLock warns if R on this machine does not use the versions in the lock file.
func (s *Source) warnOfLock(w *conda.Preparer) {
	isLibraryUnknown := !s.project.Activated() && len(s.libraries) == 0
	hasLocalRun := s.r != "" && len(s.project.Packages) > 0
	if isLibraryUnknown && hasLocalRun {
		w.Warn(hint.Add("workers get the packages of renv.lock, but R on this machine may use other versions, because .Rprofile does not activate renv", "run renv::activate() in R"))
	}
	var stale []string
	for _, p := range s.project.Packages {
		if p.Locked != "" && p.Locked != p.Version {
			stale = append(stale, fmt.Sprintf("%s %s instead of %s", p.Name, p.Version, p.Locked))
		}
	}
	if len(stale) > 0 {
		w.Warn(hint.Add("the installed library differs from renv.lock, and its versions are used: "+strings.Join(stale, ", "), "run renv::snapshot() or renv::restore() in R"))
	}
}

// reportDifferences reports the R packages that workers lack, or get in another version.
func (s *Source) reportDifferences(w *conda.Preparer, differences []Difference) {
	other := source.Difference{
		Problem: "conda cannot install your versions of R packages, and workers get others",
		Advice:  `to use the same version here, run renv::install("NAME@VERSION") and renv::snapshot() in R; to accept the difference, add --packages renv.lock`,
	}
	requires := s.project.Requires()

	var missing []string
	advice := useSite
	for _, d := range differences {
		name := d.Name + " " + d.Version
		if d.Unreleased {
			name += " (not from CRAN or Bioconductor)"
		}
		if d.Conda == "" {
			missing = append(missing, name)
		} else {
			item := source.Item{Text: fmt.Sprintf("%s instead of %s", d.Name+" "+d.Conda, strings.TrimPrefix(name, d.Name+" "))}
			if d.Dir != "" { // a local run cannot load a package that is only locked
				item.Through = source.Uses(source.RPackage, source.Dependents(d.Name, requires)...)
			}
			other.Items = append(other.Items, item)
		}
		if d.Dir == "" {
			advice = "run renv::restore() in R, so that packages without compiled code can be sent from your library"
		}
	}

	if len(missing) > 0 {
		w.Warn(hint.Add("workers do not get these R packages, because conda lacks them: "+strings.Join(missing, ", "), advice))
	}
	w.Differ(other)
}

// IsActivated reports whether R starts renv, which ignores the variables that name libraries.
func (s *Source) IsActivated() bool { return s.project.Activated() }
