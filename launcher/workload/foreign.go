package workload

import (
	"errors"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Distrust returns the part of a request that can be taken from somebody else's record: what to compute, with which
// resources, and the restrictions. Dir and out are the present paths of the run's directory and output directory. The
// result has no sites, and its Omitted lists the other flags. A field that this function does not know is dropped.
func (r Request) Distrust(dir, out string) Request {
	old := &r.Spec
	f := foreignSpec{top: project.BoundaryOf(dir, "").Dir, secrets: project.NewSecrets(dir, nil, nil)}
	f.FullSpec = FullSpec{
		Spec: Spec{
			Dir:       dir,
			Command:   old.Command,
			Runtime:   old.Runtime,
			Resources: old.Resources,
			WorkerOptions: wire.WorkerOptions{
				JVM:        old.JVM,
				MaxMemory:  old.MaxMemory,
				Live:       old.Live,
				Checkpoint: old.Checkpoint,
				Sandbox:    old.Sandbox,
				Entrypoint: old.Entrypoint,
			},
			JobOptions: JobOptions{OnFailure: old.OnFailure, GangWait: old.GangWait, Network: old.Network},
			Workers:    old.Workers,
			Min:        old.Min,
			Once:       old.Once,
			Array:      old.Array,
			Jobs:       old.Jobs,
			MaxFails:   old.MaxFails,
			PackLogs:   old.PackLogs,
			AsData:     old.AsData,
			Retries:    old.Retries,
			Name:       old.Name,
		},
		UnsavedStdin: old.UnsavedStdin,
		Pool:         old.Pool,
		Foreign:      true,
	}

	for _, o := range old.Omitted {
		o.Optional = o.Flag == "site" || o.Flag == "set" // the user chooses other sites
		f.Omitted = append(f.Omitted, o)
	}
	for _, kv := range old.Env {
		f.omit("env", kv)
	}

	f.takePaths(old)
	f.takeOut(old, out)
	f.takeTasks(old, out)
	f.listPermissions(&r)
	return Request{Spec: f.FullSpec, Machines: Machines{Dir: dir}, Untrusted: true}
}

// A foreignSpec is the state of one call of [Request.Distrust].
type foreignSpec struct {
	FullSpec
	top     string // the project's directory
	secrets project.Secrets
}

// isInProject reports whether a text cannot name a path outside the project, or a secret.
func (f *foreignSpec) isInProject(text string) bool {
	_, isAtSite := sites.ParsePath(text)
	if isAtSite || strings.HasPrefix(text, "~") {
		return false
	}
	file := format.PathIn(f.Dir, text)
	return disk.IsInside(f.top, project.Real(file)) && f.secrets.Check(file) == nil
}

// take returns the value of a flag if that is in the project. Otherwise it records an omission and returns "".
func (f *foreignSpec) take(flag, value string) string {
	if value == "" || f.isInProject(value) {
		return value
	}
	f.omit(flag, value)
	return ""
}

// takePaths copies the flags that name files.
func (f *foreignSpec) takePaths(old *FullSpec) {
	isSameProject := project.BoundaryOf(f.Dir, old.Project).Dir == f.top
	if isSameProject || old.Project == NoProject {
		f.Project = old.Project
	} else {
		f.omit("dir", old.Project)
	}
	f.Stdin = f.take("stdin", old.Stdin)
	f.Packages = f.take("packages", old.Packages)

	if f.mayUseImage(old.Image) {
		f.Image = old.Image
	} else {
		f.omit("image", old.Image)
	}
	if f.mayUseImage(old.ScriptImage) { // otherwise the script names its image
		f.ScriptImage = old.ScriptImage
	}

	for _, spec := range old.With {
		if strings.ContainsAny(spec, `/\`) {
			f.omit("with", spec)
		} else {
			f.With = append(f.With, spec)
		}
	}
	for _, in := range old.Inputs {
		if in.IsRemote() || !f.isInProject(in.Src) {
			f.omit("input", in.FlagValue())
		} else {
			f.Inputs = append(f.Inputs, in)
		}
	}
}

// mayUseImage reports whether an image is absent, in a registry or in the project.
func (f *foreignSpec) mayUseImage(name string) bool {
	if name == "" {
		return true
	}
	if _, isAtSite := sites.ParsePath(name); isAtSite {
		return false
	}
	image, err := software.ParseImage(f.Dir, name)
	return err == nil && (image.Path == "" || f.isInProject(image.Path))
}

// takeOut copies the kind of the output directory, but not its path.
func (f *foreignSpec) takeOut(old *FullSpec, out string) {
	switch _, isAtSite := sites.ParsePath(old.Out); {
	case isAtSite:
		f.omit("out", old.Out)
	case old.Out == "":
		// The default needs no flag.
	case old.IsInPlace():
		f.Out = "."
	default:
		f.Out = out
	}
}

// takeTasks copies the flags that name tasks, and the tasks of a sweep. A rerun reads their values again from the
// project, and matches them with those tasks.
func (f *foreignSpec) takeTasks(old *FullSpec, out string) {
	// These flags keep their places, because a rerun replaces them.
	f.Each = old.Each
	f.Grid = old.Grid
	f.Table = old.Table
	f.take("table", old.Table)
	for _, pattern := range old.Each {
		base := strings.TrimPrefix(pattern, "@")
		if i := strings.IndexAny(base, "*?[{"); i >= 0 && !strings.Contains(base[i:], "..") {
			base = base[:i] + "*" // the directory of a pattern may contain secrets that it does not match
		}
		if !f.isInProject(base) {
			f.omit("each", pattern)
		}
	}
	for _, text := range old.Grid {
		for _, list := range (tasks.Flags{Grid: []string{text}}).Lists() {
			if !f.isInProject(list) {
				f.omit("grid", text)
			}
		}
	}

	earlier := old.Earlier
	if earlier == nil {
		return
	}
	f.Earlier = &Earlier{Run: earlier.Run, Sweep: earlier.Sweep, Out: out, Image: earlier.Image, Lists: earlier.Lists}
	for _, name := range old.sweepFlags().Lists() {
		f.requireList(name)
	}
	for _, index := range earlier.Withdrawn {
		if index >= 0 && index < earlier.Sweep.Count() {
			f.Earlier.Withdrawn = append(f.Earlier.Withdrawn, index)
		}
	}
}

// listPermissions adds the flags that grant or spend something to Omitted.
func (f *foreignSpec) listPermissions(r *Request) {
	old := &r.Spec
	add := func(flag string, values ...string) {
		for _, value := range values {
			f.Omitted = append(f.Omitted, Omission{Flag: flag, Value: value, Optional: true})
		}
	}
	addIf := func(isSet bool, flag, value string) {
		if isSet {
			add(flag, value)
		}
	}

	add("return", old.Outputs...)
	add("bind", old.Binds...)
	for _, port := range old.ReversePorts {
		add("share", strconv.Itoa(int(port)))
	}
	addIf(old.AllowNetwork, "allow-network", "")
	addIf(old.AllowShell, "allow-shell", "")
	addIf(old.Guests, "guests", "")
	addIf(old.TrustGuests, "trust-guests", "")
	addIf(old.Build, "build", "")
	addIf(old.Earlier != nil && old.Earlier.HasOnEnd, "on-end", "...")

	m := &r.Machines
	add("set", m.Set...)
	addIf(m.MaxCost != 0, "max-cost", strconv.FormatFloat(m.MaxCost.Dollars(), 'f', -1, 64))
	addIf(m.Lease != 0, "lease", m.Lease.String())
	addIf(m.Listen != "", "listen", m.Listen)
}

// checkForeign refuses what [Request.Distrust] cannot see in a request from somebody else's record. The paths in the
// command's arguments are left to [project.Project.CheckForeign].
func (r *resolver) checkForeign() error {
	if !r.spec.Foreign {
		return nil
	}
	readsFlags := !r.job.Same && !r.job.Resume
	if r.job.Sweep != nil && readsFlags && r.named == nil {
		return hint.Errorf(errors.New("the record has tasks, but no flag that names them"), "add --array, --each, --table or --grid")
	}
	if r.spec.Project != NoProject {
		return nil
	}

	files := []string{r.command.Script}
	if !r.command.Site {
		files = append(files, r.command.App)
	}
	for _, file := range files {
		if file == "" {
			continue
		}
		if err := r.job.Secrets.CheckForeign(project.BoundaryOf(r.job.Dir, "").Dir, r.job.Path(file)); err != nil {
			return err
		}
	}
	return nil
}
