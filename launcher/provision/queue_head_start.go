package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// addCommand gives a submission its command and the pilots' startup settings, which consist of rec, the way to a hub,
// and the join token t. The settings are submitted with the job, or written to the shared directory under the
// submission's number. It replaces that directory if it is gone.
func (h *headNode) addCommand(ctx context.Context, spec *gat.JobSpec, rec boot.Record, t wire.Token, number int) error {
	if spec.Resources.Inside {
		rec.Socket = insideSocket
	} else {
		for _, address := range h.addresses {
			rec.Hubs = append(rec.Hubs, "tcp:"+address)
		}
		rec.Hubs = h.site.withPublicHubs(rec.Hubs)
	}

	err := h.addStart(ctx, spec, rec, t, number)
	if !errors.Is(err, host.ErrGone) {
		return err
	}
	if err := h.restore(ctx); err != nil {
		return err
	}
	return h.addStart(ctx, spec, rec, t, number)
}

func (h *headNode) addStart(ctx context.Context, spec *gat.JobSpec, rec boot.Record, t wire.Token, number int) error {
	if h.holdsResults() {
		h.shared().configure(&rec)
		if !spec.Resources.Inside {
			rec.HubsFile = h.host.hubsFile()
		}
	}

	bootFile := h.site.fileName(bootName, number)
	if h.startsFromShared() {
		return h.addSharedPilot(ctx, spec, rec, t, bootFile)
	}
	return h.addStartScript(ctx, spec, rec, t, bootFile)
}

// addStartScript implements addCommand for jobs that fetch the pilot binary.
func (h *headNode) addStartScript(ctx context.Context, spec *gat.JobSpec, rec boot.Record, t wire.Token, bootFile string) error {
	s := h.site
	binary, err := s.deps.Binaries.Find(ctx, h.platform)
	if err != nil {
		return gat.AtSite(s.Name(), err)
	}

	program := host.Program{Digest: binary.Digest, Wait: s.cfg.agentLeaseAt(s.config)}
	if !spec.Resources.Inside {
		program.Hubs = slices.Concat(h.addresses, s.publicHubs(h.platform))
		program.Name = path.Join(s.cfg.BinaryName, h.platform)
		if len(program.Hubs) == 0 {
			return &gat.Error{
				Class: gat.Invalid,
				Op:    gat.OpSubmit,
				Site:  s.Name(),
				Err:   fmt.Errorf("no public hub has the pilot binary for %s", h.platform),
				Hint:  "add --listen HOST:PORT, or --set SITE.public=HOST:PORT for a site of that platform; a cloud with public=true needs --max-cost and an instance type of that platform",
			}
		}
	}

	data, err := s.tokens.encodeBoot(rec, t)
	if err != nil {
		return err
	}
	if h.usesTokenFile() {
		dir := h.shared().Dir()
		err := h.host.WriteFile(ctx, dir, bootFile, data)
		isFull := host.HasScriptFailed(err)
		isGoneForGood := errors.Is(err, host.ErrGone) && s.Risk() != ""
		if isFull || isGoneForGood {
			return NoTokenFileError(s.Name(), errors.New("its shared directory is full or not writable"))
		}
		if err != nil {
			return err
		}
		program.BootDir = dir
		program.BootFile = bootFile
	}
	startFromFiles(spec, s.cfg.Session, program, data)
	return nil
}

// usesTokenFile reports whether start scripts read their startup settings from the shared directory, because other users
// of a node can read a job's files.
func (h *headNode) usesTokenFile() bool {
	hasStartScript := h.shared() != nil && !h.startsFromShared()
	return hasStartScript && h.site.config.Kind.ReadableSpool
}

// addSharedPilot implements addCommand for jobs that run the pilot binary in the shared directory.
func (h *headNode) addSharedPilot(ctx context.Context, spec *gat.JobSpec, rec boot.Record, t wire.Token, bootFile string) error {
	s := h.site
	pilot := h.host.Pilot()
	rec.Keep = true
	if h.shared().Host == h.host.Host {
		rec.Scratch = "" // the scratch directory is shared between nodes, so let each pilot choose a local one
		rec.CacheDir = cmp.Or(rec.CacheDir, path.Dir(pilot.Dir.Base))
	}
	data, err := s.tokens.encodeBoot(rec, t)
	if err != nil {
		return err
	}

	if err := h.host.WriteFile(ctx, pilot.Dir, bootFile, data); err != nil {
		return err
	}
	startFromShared(spec, s.cfg.Session, pilot, bootFile, s.fileName(stderrName))
	return nil
}

// startFromFiles adds to a batch job a small script that fetches the pilot binary. It also adds the pilot's startup
// settings, unless that script reads them from a file.
func startFromFiles(spec *gat.JobSpec, session wire.SessionID, program host.Program, bootRecord []byte) {
	spec.Files = []gat.JobFile{program.File()}
	if program.BootFile == "" {
		spec.Files = append(spec.Files, gat.JobFile{Name: host.BootName, Mode: 0o600, Data: bootRecord})
	}
	spec.Argv = []string{"./" + host.StartName, "agent", string(session), host.BootName}
}

// startFromShared makes a job start a pilot that is in a shared directory. The two files are in that directory too.
func startFromShared(spec *gat.JobSpec, session wire.SessionID, pilot host.Pilot, bootFile, stderrFile string) {
	spec.Argv = pilot.Argv(stderrFile, "agent", string(session), bootFile)
}

// lastOutput returns the last line of the pilots' standard error. It is available only if they start from the
// shared directory.
func (h *headNode) lastOutput(ctx context.Context) host.AgentOutput {
	if !h.startsFromShared() {
		return host.AgentOutput{}
	}

	ctx, cancel := h.host.Gat.WithTimeout(ctx)
	defer cancel()
	text, err := h.host.maintainer.output(ctx, h.host, h.site.fileName(stderrName))
	if err != nil {
		return host.AgentOutput{}
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return host.ParseAgentOutput(lines[len(lines)-1])
}

// explain adds a job's exit status, the scheduler's reason and the pilot's last output to err.
func (h *headNode) explain(err error, st gat.JobStatus, output string) error {
	lacksShared := st.Exit == host.ExitGone && (h.startsFromShared() || h.usesTokenFile())
	if st.Exit == host.ExitNoProgram && !h.startsFromShared() && !h.site.config.Kind.Containers {
		err = fmt.Errorf("%w: the job could not download the pilot from the hub (%s)", err, h.hubText())
	} else if lacksShared {
		err = fmt.Errorf("%w: its node does not have %s as a private directory", err, h.shared().Dir().Path())
	} else if st.Exit > 0 {
		err = fmt.Errorf("%w, with exit status %d", err, st.Exit)
	}

	if st.Reason != "" {
		err = fmt.Errorf("%w (%s)", err, st.Reason)
	}
	if output != "" {
		err = fmt.Errorf("%w: %s", err, output)
	}

	hasUnknownStatus := st.State.Final() && st.Exit < 0
	switch {
	case h.usesTokenFile() && (lacksShared || hasUnknownStatus):
		err = hint.Errorf(err, "%s", tokenFileHint(h.site.Name()))
	case lacksShared:
		err = hint.Errorf(err, "name a directory that the nodes share with the head node, or none: %s", sites.SetFlag(h.site.Name(), "shared", "DIR"))
	}

	unreachable := st.Exit == host.ExitNoProgram || errors.Is(err, errNotConnected)
	if unreachable && h.site.traits.NeedsPublicHub && h.site.cfg.Listen != "" {
		err = hint.Errorf(err, "check that the firewalls of this machine and of its router let the site's nodes connect to %s", h.site.cfg.Listen)
	}
	return h.site.sized().Located(err)
}
