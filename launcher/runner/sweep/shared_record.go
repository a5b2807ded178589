package sweep

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// A sharedRecord has the version of each file and setting that all tasks of a run get. Its local paths are relative to the
// directory in which the command runs, so it remains valid when the project moves.
type sharedRecord map[sharedKey]sharedInput

// A sharedKey identifies either a file or a setting.
type sharedKey struct {
	file    string // the path at which a task finds the file
	setting string // the name for the user
	site    string // the only site that has the setting, or ""
}

type sharedInput struct {
	kind    inputKind
	source  string // where a file comes from: a local path, or SITE:/PATH
	version string // a digest; empty for a setting without a value
}

type inputKind string

const (
	kindSetting inputKind = "setting"
	kindLocal   inputKind = "local"
	kindRemote  inputKind = "remote"
	kindResult  inputKind = "result"  // a file that some run has put in the project
	kindControl inputKind = "control" // a file that is for Zorilla: a list or table of values, the sites file, or its own log
	kindUnknown inputKind = "unknown" // a file or directory that its site has not described
	kindResumed inputKind = "resumed" // a checkpoint; it has no version, and its source lists RUN@SITE for each of its origins
)

// siteValuesKey is in the record of a run whose values were read at a site. It has no version.
var siteValuesKey = sharedKey{setting: "values from a site"}

// envPrefix precedes the name of a variable in its key.
const envPrefix = "--env "

// stdinKey is in the record of a run whose standard input is not empty. Its source is the file of --stdin, if any.
var stdinKey = sharedKey{setting: "standard input"}

func checkpointKey(number int) sharedKey {
	return sharedKey{setting: "task " + strconv.Itoa(number)}
}

// addOrigins records all runs that have contributed to the checkpoint from which a task continues.
func (r sharedRecord) addOrigins(number int, origins []checkpoints.Origin) {
	var words []string
	for _, from := range origins {
		words = append(words, from.Run+"@"+from.Site)
	}
	r[checkpointKey(number)] = sharedInput{kind: kindResumed, source: strings.Join(words, " ")}
}

// origins returns the list that addOrigins has recorded for a task.
func (r sharedRecord) origins(number int) (origins []checkpoints.Origin) {
	for word := range strings.FieldsSeq(r[checkpointKey(number)].source) {
		run, site, _ := strings.Cut(word, "@")
		origins = append(origins, checkpoints.Origin{Site: site, Run: run})
	}
	return origins
}

// describeJob returns the record of a job that runs at the given sites, without its local files.
func describeJob(job *workload.Job, list []*sites.Site) sharedRecord {
	r := make(sharedRecord)
	spec := &job.Request.Spec
	r.addSetting("command", "", spec.Command...)
	r.addSetting("--jvm-opt", "", spec.JVM...)
	r.addSetting("--bind", "", spec.Binds...)
	r.addSetting("--entrypoint", "", spec.Entrypoint...)
	r.addSetting("--return", "", spec.Outputs...)
	for _, entry := range slices.Concat(job.ReadEnv, spec.Env) {
		name, _, hasValue := strings.Cut(entry, "=")
		for _, expanded := range job.Env {
			if !hasValue && strings.HasPrefix(expanded, name+"=") {
				entry = expanded
			}
		}
		r.addSetting(envPrefix+name, "", entry)
	}
	if job.SiteValues.ListAtSite || job.SiteValues.TableAtSite {
		r.addSetting(siteValuesKey.setting, "")
	}

	image := job.Packages.Image()
	if image != nil {
		r.addSetting("image", "", image.Version())
	}
	for _, site := range list {
		var versions []string
		for _, layer := range job.Packages.UsedAt(site.Name) {
			if layer != image && !layer.IsFallback() {
				versions = append(versions, layer.Version())
			}
		}
		r.addSetting("set of packages", site.Name, versions...)
		r.addSetting("setup of "+site.Name, site.Name, site.Setup...)
	}

	for _, in := range job.Inputs {
		if in.IsRemote() {
			r.addRemote(job, in)
		}
	}
	return r
}

// addSetting records only a digest of the values, which may be secret.
func (r sharedRecord) addSetting(name, site string, values ...string) {
	in := sharedInput{kind: kindSetting}
	if len(values) > 0 {
		in.version = stampText(blake3.Sum256(fmt.Appendf(nil, "%q", values)))
	}
	r[sharedKey{setting: name, site: site}] = in
}

// addRemote adds an input that is a URL, or the files of one that is at a site.
func (r sharedRecord) addRemote(job *workload.Job, in workload.Input) {
	key := fileKey(job, in.Dst)
	if in.Site == "" {
		r[key] = sharedInput{kindRemote, key.file, in.SHA256}
		return
	}

	top := sites.Path{Site: in.Site, Path: path.Clean(in.Src)}.String()
	files, isKnown := job.SiteVersions[top]
	if !isKnown {
		r[key] = sharedInput{kind: kindUnknown, source: top}
	}
	for rest, version := range files {
		f := sharedInput{kindRemote, top + rest, version}
		if _, isList := job.Lists[f.source]; isList {
			f.kind = kindControl
		}
		if !strings.HasPrefix(f.source, job.SiteOut.String()+"/") {
			r[fileKey(job, in.Dst+rest)] = f
		}
	}
}

// withFiles returns a copy of r that also has the local files of a job.
func (r sharedRecord) withFiles(job *workload.Job, built *staging.Built, history *project.SweepHistory) (sharedRecord, error) {
	entries, err := built.Entries()
	if err != nil {
		return nil, err
	}
	start := startDir(job)
	placed := job.PlacedList.Files()
	isControl := controlFiles(job)
	all := make(sharedRecord)
	outputs := make(outputDirs)
	for local, mode := range built.Sources() {
		f := entries[0].File
		entries = entries[1:]
		if f.Path == inputs.StdinName && f.Size > 0 {
			in := sharedInput{kind: kindSetting, version: contentDigest(f)}
			if !job.Request.Spec.UnsavedStdin {
				in.source = relativeTo(start, local)
			}
			all[stdinKey] = in
		}
		if mode == fs.ModeDir || inputs.IsInternal(f.Path) || inputs.IsGit(f.Path) {
			continue
		}

		in := sharedInput{kindLocal, relativeTo(start, local), contentDigest(f)}
		result, isPlaced := placed[local]
		_, isOfSweep := history.Placed[local]
		switch {
		case isControl(local):
			in.kind = kindControl
		case isOfSweep, isPlaced && result.IsAt(local), outputs.contain(local):
			in.kind = kindResult
		}
		all[fileKey(job, f.Path)] = in
	}
	maps.Copy(all, r) // a URL is also among the local files once it has been downloaded
	return all, nil
}

// controlFiles returns a function that reports whether the file with a real path is of [kindControl].
func controlFiles(job *workload.Job) func(string) bool {
	machines := &job.Request.Machines
	named := map[string]bool{project.Resolved(format.PathIn(machines.Dir, machines.SitesFile)): true}
	for name := range job.Lists {
		named[project.Resolved(job.ValuePath(name))] = true
	}

	var logs []fs.FileInfo // such as nohup.out
	for _, stream := range []*os.File{os.Stdout, os.Stderr} {
		if info, err := stream.Stat(); err == nil && info.Mode().IsRegular() {
			logs = append(logs, info)
		}
	}

	return func(file string) bool {
		return named[file] || slices.ContainsFunc(logs, func(log fs.FileInfo) bool {
			info, err := os.Stat(file)
			return err == nil && os.SameFile(info, log)
		})
	}
}

// outputDirs caches whether directories are in the output directory of some run.
type outputDirs map[string]bool

func (o outputDirs) contain(file string) bool {
	dir := filepath.Dir(file)
	if _, isKnown := o[dir]; !isKnown && dir != file {
		o[dir] = o.contain(dir) || project.IsResults(dir)
	}
	return o[dir]
}

// startDir returns the real path of the local directory that corresponds to the one in which tasks start.
func startDir(job *workload.Job) string {
	if p := job.Project; p != nil {
		return filepath.Join(p.Root, filepath.FromSlash(p.Dir))
	}
	return project.Resolved(job.Path("."))
}

// fileKey returns the key for a path in the worker's directory.
func fileKey(job *workload.Job, at string) sharedKey {
	if job.Project != nil && job.Project.Dir != "" {
		at = relativeTo(job.Project.Dir, at)
	}
	return sharedKey{file: path.Clean(at)}
}

// relativeTo returns the path from dir to file with slashes. For another drive of Windows, that is absolute.
func relativeTo(dir, file string) string {
	name, _ := filepath.Rel(dir, file)
	return filepath.ToSlash(cmp.Or(name, file))
}

// contentDigest returns the digest of a file's content, or of a link's target.
func contentDigest(f wire.File) string {
	h := blake3.New()
	fmt.Fprintf(h, "%d %s", f.Size, f.Link)
	for _, c := range f.Chunks {
		_, _ = h.Write(c.Digest[:])
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

var sharedColumns = []string{"kind", "file", "source", "setting", "site", "version"}

// save writes the record of a run, given the result of [describeJob] and the files that the run has read.
func (r sharedRecord) save(job *workload.Job, built *staging.Built, out *record.Out, run string) error {
	history, err := project.ReadSweepHistory(out.Path)
	if err != nil {
		return err
	}
	all, err := r.withFiles(job, built, history)
	if err != nil {
		return err
	}

	if job.Same || job.Resume {
		earlier := readSharedRecord(out.Path, job.EarlierRun)
		if earlier == nil && job.Same {
			return nil // the versions of the files remain unknown
		}
		for key, was := range earlier {
			now, exists := all[key]
			if job.Resume && now.version != was.version {
				was.version = "several" // some tasks of the run get each version
				all[key] = was
			} else if !exists && (key.file != "" || job.Resume) {
				all[key] = was
			}
		}
	}

	rows := [][]string{sharedColumns}
	for key, in := range all {
		rows = append(rows, []string{string(in.kind), key.file, in.source, key.setting, key.site, in.version})
	}
	slices.SortFunc(rows[1:], slices.Compare)

	var table bytes.Buffer
	csv.NewWriter(&table).WriteAll(rows) //nolint:errcheck // it writes to memory
	return out.WriteRecord(run, record.SharedInputsName, table.Bytes())
}

// readSharedRecord returns the record of a run in the output directory out, or nil if that is missing or damaged.
func readSharedRecord(out, run string) sharedRecord {
	if wire.SessionID(run).Validate() != nil {
		return nil
	}
	table, err := os.ReadFile(filepath.Join(out, record.RecordsDir, run, record.SharedInputsName))
	if err != nil {
		return nil
	}
	rows, err := csv.NewReader(bytes.NewReader(table)).ReadAll()
	if err != nil || len(rows) == 0 || !slices.Equal(rows[0], sharedColumns) {
		return nil
	}

	r := make(sharedRecord)
	for _, row := range rows[1:] {
		r[sharedKey{file: row[1], setting: row[3], site: row[4]}] = sharedInput{kind: inputKind(row[0]), source: row[2], version: row[5]}
	}
	return r
}
