package runner

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// maxSiteLists limits the distinct lists of one layer that are recorded for a site.
const maxSiteLists = 8

// packageLists holds the lists of packages that a job's workers have. It is safe for concurrent use.
type packageLists struct {
	reading sync.WaitGroup // waits for [jobRun.reportInPlace]

	mu     sync.Mutex
	layers map[*software.Layer]*layerLists
}

// layerLists holds the lists of one layer.
type layerLists struct {
	here func() inventory.List // reads the list of this machine, once

	asked    sync.Once
	complete bool // see [layerLists.isComplete]

	mu        sync.Mutex
	reference *reference                     // nil until the first list is recorded
	recorded  map[wire.Digest]inventory.List // the lists that an event has reported
	sites     map[string]*siteLists
}

// A reference is the list with which the other lists of a layer are compared.
type reference struct {
	name     string // see [record.PackageList].ComparedWith
	platform string
	list     inventory.List
}

// siteLists is the state of one layer at one site.
type siteLists struct {
	// turn is held while a pilot's report is handled. Pilots with the same list therefore send it only once,
	// and a slow pilot delays only its own site. It protects lists.
	turn  sync.Mutex
	lists []wire.Digest

	installing sync.Once // reports the start of the installation
	waiting    sync.Once // reports that a pilot waits for another installation
	emulated   sync.Once // warns that a pilot emulates virtual machines
	same       sync.Once // reports that workers load the same versions as this machine
}

// at returns the state of a layer, and its state at a site.
func (p *packageLists) at(layer *software.Layer, site string) (*layerLists, *siteLists) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.layers == nil {
		p.layers = make(map[*software.Layer]*layerLists)
	}
	l := p.layers[layer]
	if l == nil {
		l = &layerLists{
			here:     sync.OnceValue(func() inventory.List { return inventory.Read(layer.Dirs...) }),
			recorded: make(map[wire.Digest]inventory.List),
			sites:    make(map[string]*siteLists),
		}
		p.layers[layer] = l
	}
	if l.sites[site] == nil {
		l.sites[site] = new(siteLists)
	}
	return l, l.sites[site]
}

// reportInPlace emits the lists of the layers that workers on this machine use in place.
func (j *jobRun) reportInPlace() {
	for _, layer := range j.job.Packages {
		for _, site := range j.cfg.Sites {
			if !layer.InPlace() || !layer.UsedAt(site.Name) || !j.job.AllowsSite(site.Name) {
				continue
			}
			l, _ := j.lists.at(layer, site.Name)
			report := inventory.Report{Platform: software.LocalPlatform(), List: l.here().Digest()}
			j.recordList(layer, site.Name, &report, l.here())
		}
	}
}

// installing reports, once for each site, that a pilot there has been offered the files of a layer.
func (j *jobRun) installing(site string, layer *software.Layer) {
	_, s := j.lists.at(layer, site)
	s.installing.Do(func() { j.events.Emit(stepEvent(layer, site, "installing")) })
}

// serveInventory receives a pilot's report of a layer that it has installed.
func (r *Runner) serveInventory(ctx context.Context, st *transport.Stream, report *inventory.Report) {
	pilot := st.Peer()
	accepted := false
	if queryNode(ctx, r.agent, func(n *core.Node) bool { return n.MayRead(report.Job, pilot.ID) }) {
		r.jobs.with(ctx, report.Job, func(ctx context.Context, j *jobRun) {
			layer := j.job.Packages.UsedAt(pilot.Site).Named(report.Layer)
			if layer == nil || software.DescribePlatform(report.Platform) == "" {
				return
			}
			isNew, err := j.receiveList(ctx, st, layer, pilot.Site, report)
			if err != nil {
				r.log.Warn("cannot receive a list of packages", "peer", pilot.ID.Short(), "error", err)
			}
			if isNew {
				j.notePlatform(pilot.Site, report.Platform)
			}
			accepted = err == nil
		})
	}
	if !accepted {
		st.Reset()
		return
	}
	if !report.Waiting {
		r.installed.add(pilot.ID, report.Layer)
	}
	inventory.Confirm(st)
}

// receiveList records the list that a pilot of the site reports, and reports whether the list is new for the
// site. It asks the pilot for the list only if this machine does not have it.
func (j *jobRun) receiveList(ctx context.Context, stream io.ReadWriteCloser, layer *software.Layer, site string, report *inventory.Report) (isNew bool, err error) {
	l, s := j.lists.at(layer, site)
	s.turn.Lock()
	defer s.turn.Unlock()
	if report.Waiting {
		s.waiting.Do(func() {
			j.events.Emit(record.Noted{Site: site, Text: "waiting for another run or pilot to install the " + layer.String()})
		})
		return false, nil
	}
	if report.Emulated != "" {
		s.emulated.Do(func() { j.events.Emit(record.Warned{Site: site, Code: record.WarnEmulated, Text: report.Emulated}) })
		return false, nil
	}
	if report.Complete {
		if report.List == l.here().Digest() && l.isComplete(ctx, j.job.Interpreters) {
			s.same.Do(func() {
				j.events.Emit(record.Noted{Site: site, Text: layer.String() + ": same versions as this machine"})
			})
		}
		return false, nil
	}
	if slices.Contains(s.lists, report.List) || len(s.lists) == maxSiteLists {
		return false, nil
	}
	if layer.Image != "" {
		s.lists = append(s.lists, report.List)
		j.reportImage(layer, site, report)
		return true, nil
	}
	list, known := l.find(report.List)
	tooLong := !known && report.Count > inventory.MaxPackages
	if !known && !tooLong {
		if list, err = report.ReceiveList(ctx, stream); err != nil {
			return false, err
		}
	}
	s.lists = append(s.lists, report.List)
	if tooLong {
		j.events.Emit(record.Warned{Site: site, Text: fmt.Sprintf("cannot compare or record the %s, because there are more than %d", layer, inventory.MaxPackages)})
	} else {
		j.recordList(layer, site, report, list)
	}
	return true, nil
}

// isComplete reports whether the interpreters of this machine load no packages besides the job's. It asks them once.
func (l *layerLists) isComplete(ctx context.Context, interpreters *workload.Interpreters) bool {
	l.asked.Do(func() { l.complete = len(l.here()) > 0 && interpreters.LoadOnlySentFiles(ctx, l.here()) })
	return l.complete
}

// find returns the list with the given digest, if this machine has it.
func (l *layerLists) find(digest wire.Digest) (list inventory.List, ok bool) {
	if l.here().Digest() == digest {
		return l.here(), true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list, ok = l.recorded[digest]
	return list, ok
}

// recordList emits the event for a site's list. The first time that it sees a list, it also compares the list
// and warns of unexpected differences. The reference is this machine's list, or else the first one of any site.
func (j *jobRun) recordList(layer *software.Layer, site string, report *inventory.Report, list inventory.List) {
	l, _ := j.lists.at(layer, site)
	here := l.here()
	l.mu.Lock()
	defer l.mu.Unlock()
	e := record.PackagesInstalled{Site: site, Count: len(list), Seconds: report.Took.Seconds()}
	e.PackageList = record.PackageList{From: layer.From, ID: report.List.String()[:16], Platform: report.Platform, InPlace: layer.InPlace()}
	if _, seen := l.recorded[report.List]; seen {
		j.events.Emit(e)
		return
	}
	l.recorded[report.List] = list
	e.Packages = list
	if len(here) > 0 && !layer.InPlace() {
		l.reference = &reference{"this machine", software.LocalPlatform(), here}
	}
	if l.reference == nil {
		l.reference = &reference{"site " + site, report.Platform, list}
	} else {
		e.ComparedWith = l.reference.name
		e.Differences = inventory.Compare(l.reference.list, list, inventory.Circumstances{
			OtherPlatform: !software.SameSystem(l.reference.platform, report.Platform),
			Extended:      layer.Extended && len(here) > 0,
		})
	}
	j.events.Emit(e)
	if unexpected := format.UnexpectedDifferences(e.Differences); unexpected != "" {
		text := fmt.Sprintf("the %s differ from those of %s: %s", layer, e.ComparedWith, unexpected)
		if !j.job.Unlisted { // an unlisted job has no report
			path := shellquote.JoinReadable([]string{filepath.Join(j.out.Path, "report.json")})
			text = hint.Add(text, "after the run, list all differences with jq '.packages[].differences' "+path)
		}
		j.events.Emit(record.Warned{Site: site, Text: text, Code: record.WarnPackagesDiffer})
	}
}

// notePlatform records a site's platform for later plans and runs.
func (j *jobRun) notePlatform(site, platform string) {
	all := j.session.Sites() // includes the sites that were added after the job's start
	if i := slices.IndexFunc(all, func(s *sites.Site) bool { return s.Name == site }); i >= 0 {
		provision.NotePlatform(all[i], platform)
	}
}
