package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/help"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// maxWorkers is the largest number of workers of a job.
const maxWorkers = 100_000

// maxCores is the largest number of cores of a worker.
const maxCores = 1 << 16

// wanted turns the command line into a job and its options. All its errors are
// the user's. In is the session that the job runs in, if any.
func wanted(c *cli.Context, in *runningSession) (cfg runner.Config, job workload.Job, opts runner.Options, err error) {
	onEnd, err := takeOnEnd(c)
	if err != nil {
		return cfg, job, opts, err
	}
	list, backends, sitesErr := chosenSites(c.String("sites"), c.StringSlice("site")) // mistakes in the command are told first
	job, script, notes, err := readJob(c, list)
	if err != nil {
		if _, ok := errors.AsType[*usageError](err); !ok {
			err = &usageError{err, ""}
		}
		return cfg, job, opts, err
	}
	cfg, err = optionsOf(c)
	opts.Version, job.CommandLine = cfg.Version, cfg.Command
	job.Out, job.InPlace, job.OnEnd = c.String("out"), inplace.Asked(c.String("out")), onEnd
	if job.InPlace {
		job.Out = ""
	}
	if a, ok := c.Context.Value(againKey{}).(*again); ok {
		job.Out, opts.Saved = job.Record.Out, a.saved
	}
	if a, ok := c.Context.Value(againKey{}).(*again); ok && a.session != nil {
		inKilledSession(c, a.session, &job, &cfg)
	} else if err == nil && in == nil {
		cfg.Sites, cfg.Backends, err = list, backends, cmp.Or(sitesErr, checkHere(job, list))
	}
	if err != nil {
		return cfg, job, opts, &usageError{err, ""}
	}
	job.Warnings = notes
	if script != nil {
		job.Remarks, job.Warnings = script.notes, append(job.Warnings, script.warnings...)
	}
	if in != nil {
		job.Remarks = append(job.Remarks, adoptSizes(c, in.info, &job))
	}
	return cfg, job, opts, nil
}

// readJob reads what is to be run, and returns warnings about it. The script is nil unless the
// command is a job script. A sweep that is taken over is the job that its first launcher has read.
func readJob(c *cli.Context, list []*sites.Site) (job workload.Job, script *scriptFile, warnings []string, err error) {
	if a, ok := c.Context.Value(againKey{}).(*again); ok && a.saved != nil {
		job = a.saved.Job
		err = readSweep(c, &job, nil)
		return job, nil, nil, err
	}
	if script, err = readScript(c, list); err != nil {
		return job, nil, nil, &usageError{err, ""}
	}
	job, command, err := jobOf(c, script)
	if err != nil {
		return job, nil, nil, err
	}
	return job, script, command.Notes, nil
}

// optionsOf reads the options that runs and sessions have in common, but for the sites.
func optionsOf(c *cli.Context) (opts runner.Config, err error) {
	opts = runner.Config{Pilot: c.String("pilot"), Version: version(), Command: append([]string{"zorilla"}, os.Args[1:]...), Verbose: c.Bool("verbose")}
	if c.IsSet("max-cost") {
		if opts.MaxCost, err = iaas.ParseMoney(c.String("max-cost")); err != nil {
			return opts, fmt.Errorf("--max-cost: %w", err)
		}
	}
	if a, ok := c.Context.Value(againKey{}).(*again); ok && !a.paid {
		opts.MaxCost = 0 // that yes was for the first run
	}
	if c.IsSet("upload-limit") {
		if opts.UploadLimit, err = policy.ParseRate(c.String("upload-limit")); err != nil {
			return opts, fmt.Errorf("--upload-limit: %w", err)
		}
	}
	opts.Lease, err = timeFlag(c, "lease", sites.MinLease)
	return opts, err
}

func noEmptyFlags(c *cli.Context) error {
	for _, name := range []string{"in", "out", "dir", "packages", "stdin", "sites", "pilot", "max-cost"} {
		if c.IsSet(name) && c.String(name) == "" {
			return fmt.Errorf("--%s has no value; is a variable of your shell empty?", name)
		}
	}
	return nil
}

// readSize checks the numbers that a job has, and reads the rest of what a worker needs.
func readSize(c *cli.Context, j *workload.Job) (err error) {
	switch {
	case j.Sweep == nil && (j.Workers < 1 || j.Workers > maxWorkers):
		return fmt.Errorf("-n %d: want 1 to %d workers", j.Workers, maxWorkers)
	case c.IsSet("cores") && (j.Cores < 1 || j.Cores > maxCores):
		return fmt.Errorf("--cores %d: want 1 to %d", j.Cores, maxCores)
	case j.GPUs < 0 || j.GPUs > sites.MaxGPUs:
		return fmt.Errorf("--gpus %d: want 0 to %d", j.GPUs, sites.MaxGPUs)
	}
	if j.Memory, err = sizeFlag(c, "memory"); err != nil {
		return err
	}
	if j.Disk, err = sizeFlag(c, "disk"); err != nil {
		return err
	}
	if j.Walltime, err = timeFlag(c, "walltime", time.Second); err != nil {
		return err
	}
	return nil
}

// jobOf reads what is to be run. Script is nil unless that is a job script.
func jobOf(c *cli.Context, script *scriptFile) (workload.Job, *command.Command, error) {
	helpName := c.Command.HelpName
	j := workload.Job{
		Workers:       c.Int("workers"),
		Min:           c.Int("min"),
		WorkerOptions: wire.WorkerOptions{Outputs: c.StringSlice("output"), JVM: c.StringSlice("jvm-opt"), Live: c.StringSlice("live"), Checkpoint: c.StringSlice("checkpoint")},
		Stdin:         c.String("stdin"),
		Cores:         c.Int("cores"),
		GPUs:          c.Int("gpus"),
		Retries:       c.Int("retries"),
		Runtime:       c.String("runtime"),
	}
	if err := noEmptyFlags(c); err != nil {
		return j, nil, err
	}
	// First what a shell may have made of the flags: then the command is not what was meant.
	if err := expanded(c); err != nil {
		return j, nil, err
	}
	if err := readSweep(c, &j, script); err != nil {
		return j, nil, err
	}
	if !c.Args().Present() {
		return j, nil, usage(helpName, "no COMMAND: write what is to run, as you would without zorilla")
	}
	if err := help.CheckOthers(c.Args().Slice(), j.Outputs); err != nil {
		return j, nil, err
	}
	cmd, err := setCommand(&j, locateProgram(&j, c.Args().Slice(), c.String("dir")), script)
	if err != nil {
		return j, nil, err
	}

	if err := setSweep(c, &j, cmd); err != nil {
		return j, nil, err
	}
	if err := readSize(c, &j); err != nil {
		return j, nil, err
	}
	switch {
	case c.IsSet("min") && (j.Min < 1 || j.Min > j.Workers):
		return j, nil, fmt.Errorf("--min %d: want 1 to %d, the number of workers", j.Min, j.Workers)
	case j.Retries < 0 || j.Retries > 1000:
		return j, nil, fmt.Errorf("--retries %d: want 0 to 1000", j.Retries)
	}
	if err := setOnce(c, &j, cmd, script); err != nil {
		return j, nil, err
	}
	if j.ReversePorts, err = reversePorts(c.StringSlice("share")); err != nil {
		return j, nil, err
	}
	j.Network = wire.Network(c.String("network"))
	if j.OnFailure, err = job.ParsePolicy(c.String("on-failure")); err != nil {
		return j, nil, fmt.Errorf("--on-failure %w", err)
	}
	if j.GangWait, err = timeFlag(c, "gang-wait", time.Second); err != nil {
		return j, nil, err
	}
	for _, s := range c.StringSlice("input") {
		in, err := inputOf(s)
		if err != nil {
			return j, nil, fmt.Errorf("--input %q: %w", s, err)
		}
		j.Inputs = append(j.Inputs, in)
	}
	if err := takeProject(&j, cmd, script, c.String("dir")); err != nil {
		return j, nil, err
	}
	for _, s := range c.StringSlice("env") {
		kv, err := envOf(s)
		if err != nil {
			return j, nil, fmt.Errorf("--env %q: %w", s, err)
		}
		j.Env = append(j.Env, kv)
	}
	if script != nil {
		if err := script.apply(c, &j); err != nil {
			return j, nil, err
		}
	}
	j.Unsent = unsentVariables(&j, os.Environ())
	if j.Stdin != "" && j.Stdin != "-" {
		if info, err := os.Stat(j.Stdin); err != nil {
			return j, nil, fmt.Errorf("--stdin: %w", err)
		} else if info.IsDir() {
			return j, nil, fmt.Errorf("--stdin %s: is a directory", j.Stdin)
		} else if !info.Mode().IsRegular() {
			j.Stdin = "" // see setStdin; a plan reads no pipe
		}
	} else {
		j.Stdin = ""
	}
	wanted := workload.PackageQuery{Command: append([]string{j.App}, j.Args...), Calls: cmd.Calls(), Starts: append(cmd.Programs(), j.Name), Choice: c.String("packages"), Build: c.Bool("build")}
	if j.Project != nil {
		wanted.Root, wanted.Dir = j.Project.Root, filepath.Join(j.Project.Root, filepath.FromSlash(j.Project.Dir))
	}
	j.PackagesFrom = wanted
	if j.Packages, err = wanted.Find(); err != nil {
		return j, nil, fmt.Errorf("packages: %w", err)
	}
	if j.Packages != nil && j.Project != nil && j.Packages.Archive() != "" {
		j.Project.Apart(j.Packages.Archive()) // it travels with the packages
	}
	return j, cmd, nil
}

// inputOf reads SRC[:DST[:ro]].
func inputOf(s string) (workload.Input, error) {
	if rest, ok := strings.CutSuffix(s, ":ro"); ok && !exists(s) && !exists(rest) {
		in, err := inputOf(rest)
		if in.ReadOnly = true; err == nil && (strings.HasSuffix(in.Dst, "/") || filepath.Clean(in.Dst) == ".") {
			err = errors.New("what is only read needs a name of its own: write SRC:NAME:ro")
		}
		return in, err
	}
	if name, _, ok := strings.Cut(s, ":/"); ok && name != "" && !strings.ContainsAny(name, "/:") && filepath.VolumeName(s) == "" && !exists(s) && !exists(name) {
		return awayInputOf(s)
	}
	in := workload.Input{Src: s}
	if _, err := os.Lstat(s); err != nil {
		// A colon may be part of the file's name, so that goes first.
		if i := strings.LastIndexByte(s, ':'); i > 0 {
			in.Src, in.Dst = s[:i], s[i+1:]
		}
	}
	if in.Src == "" {
		return in, errors.New("no source; write SRC or SRC:DST")
	}
	if _, err := os.Stat(in.Src); err != nil {
		return in, errors.Unwrap(err)
	}
	if strings.HasSuffix(s, ":") && in.Dst == "" && in.Src != s {
		return in, errors.New("no destination after the colon")
	}
	if in.Dst != "" && !filepath.IsLocal(filepath.FromSlash(in.Dst)) {
		return in, fmt.Errorf("the destination %q leads out of the worker's directory", in.Dst)
	}
	return in, nil
}

var urlInput = lazyregexp.New(`^(https?://[^#]+)#sha256=([0-9a-fA-F]{64})(?::(.+))?$`)

// awayInputOf reads SITE:/PATH[:DST] or URL#sha256=DIGEST[:DST].
func awayInputOf(s string) (in workload.Input, err error) {
	site, rest, _ := strings.Cut(s, ":")
	var name string
	switch m := urlInput.FindStringSubmatch(s); {
	case m != nil:
		u, err := url.Parse(m[1])
		if err != nil {
			return in, errors.Unwrap(err)
		}
		if u.User != nil {
			return in, errors.New("a login in a URL would be written into reports; put it into ~/.netrc")
		}
		in.Src, in.SHA256, in.Dst, name = m[1], m[2], m[3], path.Base(u.Path)
	case strings.HasPrefix(rest, "//"):
		return in, errors.New("write https://HOST/PATH#sha256=DIGEST, with the digest that sha256sum prints for the file")
	default:
		in.Src, in.Dst, _ = strings.Cut(rest, ":")
		in.Site, name = site, path.Base(in.Src)
	}
	if in.Dst == "" || strings.HasSuffix(in.Dst, "/") {
		in.Dst += name
	}
	if !filepath.IsLocal(filepath.FromSlash(in.Dst)) || path.Clean(in.Dst) == "." {
		return in, errors.New("it needs a name below the worker's directory: write SRC:NAME")
	}
	return in, nil
}

// envOf reads K=V, or K for its value here.
func envOf(s string) (string, error) {
	k, v, ok := strings.Cut(s, "=")
	valid := k != "" && !(k[0] >= '0' && k[0] <= '9')
	for _, r := range k {
		if r != '_' && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') {
			valid = false
		}
	}
	switch {
	case !valid:
		return "", errors.New("want K=V or K, where K is made of letters, digits and _ and does not begin with a digit")
	case strings.HasPrefix(k, "ZORILLA_"):
		return "", errors.New("names that begin with ZORILLA_ are ours")
	case strings.ContainsRune(v, 0):
		return "", errors.New("the value holds a NUL")
	}
	if !ok {
		if v, ok = os.LookupEnv(k); !ok {
			return "", fmt.Errorf("%s is not set here; write %s=VALUE", k, k)
		}
	}
	return k + "=" + v, nil
}

func sizeFlag(c *cli.Context, name string) (int64, error) {
	if !c.IsSet(name) {
		return 0, nil
	}
	n, err := bytesize.Parse(c.String(name))
	if err == nil && n <= 0 {
		err = errors.New("want more than nothing")
	}
	if err != nil {
		return 0, fmt.Errorf("--%s: %w", name, err)
	}
	return n, nil
}

func timeFlag(c *cli.Context, name string, least time.Duration) (time.Duration, error) {
	if !c.IsSet(name) {
		return 0, nil
	}
	d, err := format.ParseDuration(c.String(name))
	if err == nil && d < least {
		err = fmt.Errorf("%q is too short; want at least %v", c.String(name), least)
	}
	if err != nil {
		return 0, fmt.Errorf("--%s: %w", name, err)
	}
	return d, nil
}
