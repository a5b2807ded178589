package provision

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// QueuePlan describes what a run would request from a scheduler.
type QueuePlan struct {
	Jobs   int    `json:"jobs"`             // the number of jobs in the first submission
	Nodes  int    `json:"nodes"`            // nodes per job
	Shared string `json:"shared,omitempty"` // the directory that pilots start from, if the sites file names one

	Cores     int     `json:"cores"`                // the cores of all pilots together, as far as known
	CoreHours float64 `json:"core_hours,omitempty"` // maximum core hours that the run can use; 0 means no known limit

	Submit []string `json:"submit,omitempty"` // the command lines that submit the jobs
	Status []string `json:"status,omitempty"`
	Cancel []string `json:"cancel,omitempty"`
	Script string   `json:"script,omitempty"` // the job script, without secrets and large data
}

func (queueKind) describe(p *sitePlanner) error {
	site := p.site
	p.step("log in to the head node with %s", p.logins())
	if site.MayRefuseShell() {
		p.step("run commands there through one job on the head node; if the site refuses that, only submit pilots, which need a public hub")
		p.port("one TCP port of that job on the head node's loopback address, for connections that know a secret")
	}

	switch {
	case p.traits.NeedsPublicHub:
		p.step("start no hub on the head node; use %s there, and remove the run's files at the end", p.scratch())
		p.mainStep("%s", noHubWarning)
		p.port("none on the head node")
	case site.NoHub:
		p.step("upload the pilot to %s on the head node; remove the run's files at the end%s", p.scratch(), p.keptText())
		p.step("start no hub on the head node; connect to the pilots through the scheduler's commands")
		if site.Shared == sharedNone {
			p.mainStep("%s", hint.Add(ResultsRisk(site, errSharedNone), SharedHint(site.Name)))
		} else {
			p.step("%s", describeResults(site))
			p.mainStep("if results have to wait, start a hub on the head node that only delivers them")
		}
		p.port("none on the head node")
	default:
		p.step("start a hub on the head node at the lowest priority, with files in %s; remove them at the end", p.scratch())
		p.step("%s", describeResults(site))
		p.port("up to %d TCP ports of the hub, one on each address of the head node that faces compute nodes, for their pilots", maxListen)
		p.hub(maxListen)
	}
	p.port("%s", directPort)

	switch {
	case namedShared(site) != "":
		p.step("upload %s to %s, where the compute nodes start it; remove the run's files at the end%s", p.binaryText(), site.Shared, p.keptText())
	case needsShared(site):
		p.step("upload %s and a join token to $SCRATCH if that is on a network file system, else to your home directory, where the compute nodes read them; remove the run's files at the end", p.binaryText())
		p.step("if the head node's scratch directory is on a network file system, use that instead")
	case site.Shared == sharedNone:
		p.step("%s", DescribeUpload(site, p.binaryText()))
	default:
		p.step("%s", DescribeUpload(site, p.binaryText()))
		p.step("if the head node's scratch directory is on a network file system, start the pilots from there instead")
	}
	if site.Shared == sharedNone && site.Kind.ReadableSpool {
		p.mainStep("%s", readableSpoolWarning(site.Name))
	}

	p.runs(loginScripts...)
	if !p.traits.NeedsPublicHub {
		p.runs(insideScriptName)
	}
	return describeSubmission(p)
}

// describeResults describes where results wait at a site.
func describeResults(site *sites.Site) string {
	const step = "store results that are not downloaded yet %s, using at most half of the free disk space"
	switch site.Shared {
	case sharedNone:
		return fmt.Sprintf(step, "at the hub")
	case "":
		place := "in a scratch directory or $SCRATCH on a network file system, else in your home directory (at most %s)"
		if !site.NoHub {
			place += ", else at the hub"
		}
		return fmt.Sprintf(step, fmt.Sprintf(place, bytesize.FormatPrecise(HomeLimit)))
	}
	return fmt.Sprintf(step, "in "+site.Shared)
}

// DescribeUpload describes how the pilot binary reaches compute nodes that do not start it from the shared
// directory. The text uses the given phrase for the binary.
func DescribeUpload(site *sites.Site, binary string) string {
	token := "the job script contains a join token"
	from := "downloads " + binary + " from the hub"
	switch traits := TraitsOf(site); {
	case traits.NeedsPublicHub && traits.Shell:
		from = "downloads " + binary + " from a public hub"
	case traits.NeedsPublicHub:
		token = "the job description contains the job's own join token"
		from = "downloads " + binary + " from a public hub"
	case site.Kind.Containers:
		token = "a Secret contains the pod's own join token"
		from = "receives " + binary + " from this machine"
	case !traits.Hub:
		from = "receives " + binary + " from the head node through the scheduler's commands"
	}
	if hasTokenFile(site) {
		token = "the job script contains the path of a private file with a join token,"
	}
	return token + " and a short start script, which " + from + " and verifies its SHA-256"
}

// hasTokenFile predicts [headNode.usesTokenFile].
func hasTokenFile(site *sites.Site) bool {
	return site.Kind.ReadableSpool && site.Shared == "" && !TraitsOf(site).OnlySubmits
}

// describeSubmission builds the first submission as the driver does, and has the backend render it.
func describeSubmission(p *sitePlanner) error {
	site := p.site
	spec := pilotJob(placeholderSession, pilotResources(p.request), p.Pilots)
	spec.Resources.Walltime = pilotWalltime(p.request, p.opts.Walltime, 0, 1)
	spec.Resources.Warning = warningTime(p.request.StopBefore, spec.Resources.Walltime)

	q := &QueuePlan{
		Jobs:   spec.Count,
		Nodes:  p.Pilots / spec.Count,
		Shared: namedShared(site),
		Cores:  p.Pilots * max(1, spec.Resources.Cores),
	}
	p.Queue = q

	p.mainStep("submit %s", submissionText(spec, p.traits.Shell))
	if p.traits.Shell && site.Pilots == 0 && canSplit(site, p.cfg.Needs) {
		p.step("change the size of pilots if the scheduler limits jobs, and add shorter or smaller ones if it lets them wait")
	}
	p.step("cancel queued pilots once the job has all its workers")
	r := spec.Resources
	choosesQueue := r.Queue == "" && p.traits.Scheduler != wire.GridEngine && !site.Kind.Containers
	if r.Walltime > 0 && choosesQueue {
		p.step("if the default queue does not allow %s, use a queue that does, or name the queues that fit", format.FormatDuration(r.Walltime))
	}
	p.step("use a scratch directory on each compute node: %s", cmp.Or(site.Scratch, "$TMPDIR, /local, /scratch/$USER, /var/tmp, /tmp or /dev/shm"))

	switch {
	case p.traits.Shell:
		p.step("poll the scheduler once a minute for all your runs together, and once more after a submission")
	case site.Kind.Containers:
		p.step("poll the scheduler once a minute, and more often for up to two minutes while a new pod has not started")
	default:
		p.step("poll the scheduler at most once a minute")
	}
	p.step("give up on the site if the scheduler holds or rejects pilots for %s", format.FormatDuration(holdTimeout(site)))
	describeCost(p)
	p.leases()

	if err := addPlaceholderCommand(p, &spec); err != nil {
		return err
	}
	out, err := Render(p.opts.Backends, site, spec)
	q.Script = out.Script
	q.Submit = out.Submit
	q.Status = out.Status
	q.Cancel = out.Cancel
	return err
}

// submissionText describes the jobs of a submission and their resources. The argument arrays is false if
// each job is submitted separately.
func submissionText(spec gat.JobSpec, arrays bool) string {
	r := spec.Resources
	var text string
	switch {
	case r.Nodes > 1:
		text = fmt.Sprintf("one batch job of %d nodes, with one pilot per node", r.Nodes)
	case spec.Count > 1 && r.Shape != gat.Single && arrays:
		text = fmt.Sprintf("%d batch jobs (as a job array if supported), with one pilot each", spec.Count)
	default:
		text = fmt.Sprintf("%d batch %s, with one pilot each", spec.Count, format.Plural(spec.Count, "job"))
	}

	separator := ": "
	for _, part := range []struct {
		set  bool
		text string
	}{
		{r.Cores > 0, fmt.Sprintf("%d %s", r.Cores, format.Plural(r.Cores, "core"))},
		{r.GPUs > 0, fmt.Sprintf("%d %s", r.GPUs, format.Plural(r.GPUs, "GPU"))},
		{r.Memory > 0, bytesize.Format(r.Memory)},
		{r.Exclusive, "whole nodes"},
		{r.Walltime > 0, format.FormatDuration(r.Walltime)},
		{r.Queue != "", "queue " + r.Queue},
		{r.Account != "", "account " + r.Account},
		{r.Constraint != "", "constraint " + r.Constraint},
		{r.Image != "", "image " + r.Image},
	} {
		if part.set {
			text += separator + part.text
			separator = ", "
		}
	}
	return text
}

// describeCost adds an upper limit of the core hours that the site's pilots use.
func describeCost(p *sitePlanner) {
	r := p.request
	q := p.Queue
	limit := p.site.MaxCoreHours
	note := ""
	switch {
	case r.Cores == 0 && r.Slots == 0:
		note = ", assuming one core per pilot (more if the scheduler grants whole nodes)"
	case r.Exclusive:
		note = ", plus the unused cores of whole nodes"
	}

	// The wall time of a sweep limits each task, and a pilot runs many of them.
	flags := sites.SetFlag(p.Site, "max_core_hours", "N")
	if !p.cfg.Needs.Elastic {
		q.CoreHours = float64(q.Cores) * p.opts.Walltime.Hours()
		flags = "--walltime DURATION or " + flags
	}
	if limit > 0 && (q.CoreHours == 0 || limit < q.CoreHours) {
		q.CoreHours = limit
	}

	if q.CoreHours > 0 {
		p.mainStep("use at most %.4g core hours%s", q.CoreHours, note)
		return
	}
	text := fmt.Sprintf("use %d core %s per hour while all pilots run%s", q.Cores, format.Plural(q.Cores, "hour"), note)
	p.mainStep("%s", hint.Add(text, "to limit the total, add "+flags))
}

// addPlaceholderCommand completes a submission like [queueDriver.addPilotCommand]. It uses placeholders of
// the right length for secrets and for values that only the site can supply.
func addPlaceholderCommand(p *sitePlanner, spec *gat.JobSpec) error {
	const address = "192.0.2.255:65535"
	site := p.site
	dir := host.SessionDir(path.Join(cmp.Or(namedShared(site), "/HOME"), "zorilla-UID"), placeholderSession)
	if namedShared(site) != "" || needsShared(site) {
		startFromShared(spec, placeholderSession, host.SessionPilot(dir), fmt.Sprintf(bootName, 1), stderrName)
		return nil
	}

	p.runs(startScriptName)
	rec := p.cfg.bootRecord(p.request, wire.RolePilot)
	rec.Version = wire.Protocol
	rec.Pin = strings.Repeat("0", 64)
	rec.Token = strings.Repeat("0", 12)
	rec.Secret = strings.Repeat("0", 64)
	rec.Hubs = []string{"tcp:" + address}
	rec.Scratch = site.Scratch
	data, err := json.Marshal(rec)
	if err != nil {
		return err
	}

	program := host.Program{Digest: strings.Repeat("0", 64), Wait: p.cfg.agentLeaseAt(site)}
	if !reachedInside(site) {
		program.Hubs = []string{address}
		program.Name = path.Join(strings.Repeat("A", 26), host.UsualPlatform)
	}
	if hasTokenFile(site) {
		program.BootDir = dir
		program.BootFile = fmt.Sprintf(bootName, 1)
	}
	startFromFiles(spec, placeholderSession, program, data)
	return nil
}

// Render returns the commands that a site's backend would run for a submission. The result is
// empty if the backend cannot render them. An error means that the scheduler would refuse the job.
func Render(backends []gat.Backend, site *sites.Site, spec gat.JobSpec) (gat.Rendering, error) {
	u := site.URLs[0]
	b := gat.Serving(backends, u.Scheme)
	if b == nil {
		return gat.Rendering{}, fmt.Errorf("unknown URL scheme %q", u.Scheme)
	}
	return gat.Render(b, u, spec)
}
