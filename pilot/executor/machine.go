package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

// The time that a VM has to start the agent. [wire.Layer.BootTimeout] overrides it.
const (
	bootTimeout         = 2 * time.Minute
	emulatedBootTimeout = 5 * time.Minute
)

// The memory of a VM, in bytes.
const (
	vmSystemMemory   = 512 << 20 // for the VM's operating system, in addition to --memory
	maxMemoryPerCore = 2 << 30   // if neither the job nor the image specifies an amount
)

// openMachine boots the worker's virtual machine. QEMU runs in the worker's sandbox and network.
func openMachine(ctx context.Context, w workerSettings, l *launch) (_ func(), err error) {
	host, err := l.forHostPrograms(ctx)
	if err != nil {
		return nil, err
	}
	c, err := describeMachine(w, l)
	if err != nil {
		return nil, err
	}
	if c.QEMU, err = findQEMU(ctx, newInstaller(host)); err != nil {
		return nil, err
	}

	// A worker's own slot of the supervisor runs the stubs of its commands.
	place := process.Spec{Slot: int(l.x.Offer.Slots) + maxShells + l.spec.Slot, ID: "vm-" + l.spec.ID}
	dir, err := l.x.supervisor.NewWorkDir(place.Slot, place.ID)
	if err != nil {
		return nil, err
	}
	remove := func() { _ = dir.Remove() } // the supervisor retries and reports the error
	if err := confineQEMU(ctx, host, c, place, dir.Path()); err != nil {
		return remove, err
	}

	noKVM := l.x.kvm.try(ctx, c, l.plan.Sandbox.Level)
	c.KVM = noKVM == nil
	timeout := max(w.program.Packages[0].BootTimeout, 0)
	c.Timeout = cmp.Or(timeout, bootTimeout)
	if !c.KVM {
		c.Timeout = cmp.Or(timeout, emulatedBootTimeout)
		reportEmulation(ctx, w, l, noKVM)
	}

	m, err := vm.Boot(ctx, c)
	if err != nil {
		return remove, explainBoot(ctx, err)
	}
	stop := func() {
		m.Close()
		remove()
	}
	return stop, connectMachine(ctx, l, m)
}

// describeMachine returns the pilot, the hardware and the addresses of the worker's virtual machine.
func describeMachine(w workerSettings, l *launch) (_ *vm.Config, err error) {
	start := l.attempt.start
	c := &vm.Config{ImageDir: l.system.image.dir, Cores: len(start.Slots), Rank: int(start.Key.Rank), Shielded: l.x.Shielded}
	if l.network != nil {
		c.Address = roster.Addr(c.Rank)
		c.Hosts = l.network.Hosts(maxProxyNames)
	}

	if c.Program, err = l.staticPilot(); err != nil {
		return nil, err
	}
	if c.Hardware, err = vm.ReadHardware(c.ImageDir); err != nil {
		return nil, err
	}

	switch available := l.x.Offer.Memory; {
	case w.program.Memory > 0:
		c.Memory = w.program.Memory + vmSystemMemory
	case c.Hardware.Memory == 0:
		c.Memory = max(min(l.x.slotMemory, maxMemoryPerCore)*int64(c.Cores), vmSystemMemory)
	case available > 0 && c.Hardware.Memory > available:
		err := fmt.Errorf("the appliance asks for %s of memory, but the pilot has %s", bytesize.Format(c.Hardware.Memory), bytesize.Format(available))
		return nil, unfit(hint.Errorf(err, "set the amount with --memory SIZE"))
	default:
		c.Memory = c.Hardware.Memory
	}
	return c, nil
}

// findQEMU returns the path of the host's QEMU. If the host has none, it installs the job's fallback.
func findQEMU(ctx context.Context, t installer) (string, error) {
	login, err := t.x.Environment.get(ctx)
	if err != nil {
		return "", err
	}

	path, notFound := vm.FindQEMU(login)
	layers := t.start.Program.Packages
	wanted := slices.IndexFunc(layers, suppliesQEMU)
	if notFound == nil || wanted < 0 {
		return path, notFound
	}

	i := t.x.installs.of(t.start.Key.Job)
	unlock, err := i.acquire(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	if i.qemu != "" {
		return i.qemu, nil
	}

	err = t.installOnce(ctx, i, "install QEMU", func() error {
		f := &fallback{installer: t, installed: i, wanted: &layers[wanted]}
		place, err := f.request(ctx, []string{wire.LacksQEMU})
		if err == nil {
			i.qemu, err = vm.FindQEMU(install.Environ(nil, place.Env()))
		}
		if isLostConnection(err) {
			return err
		}
		if err != nil {
			problem := hint.Of(err).Text()
			return unfit(hint.Errorf(fmt.Errorf("%w, and none could be sent: %s", notFound, problem),
				"install QEMU on the host, or load it with --set '%s.setup=module load NAME'", t.x.Site))
		}
		return nil
	})
	return i.qemu, err
}

func suppliesQEMU(l wire.Layer) bool { return l.Needs != nil && l.Needs.QEMU }

// confineQEMU makes c start QEMU in the enclosure host, with the slot and the ID of place. In a
// sandbox, QEMU sees the host's software, the image and a subdirectory of dir, but none of the worker's files.
func confineQEMU(ctx context.Context, host *enclosure, c *vm.Config, place process.Spec, dir string) error {
	const subdirectory = "qemu"
	c.Dir = filepath.Join(dir, subdirectory)
	c.Socket = filepath.Join(dir, "stubs")
	if err := os.Mkdir(c.Dir, 0o700); err != nil {
		return err
	}
	host.entry.LowPriority = host.attempt.start.LowPriority
	env, err := host.baseEnvironment(ctx)
	if err != nil {
		return err
	}

	host.software().AddProgram(c.QEMU)
	if host.x.isJobFile(c.QEMU) { // the conda package
		host.expose(filepath.Dir(filepath.Dir(c.QEMU)), readOnly)
	}
	host.expose(c.ImageDir, readOnly)
	host.expose(c.Dir, readWrite)
	host.expose(vm.KVMDevice, readWrite)
	host.entry.HideSockets()

	c.Start = func(ctx context.Context, spec process.Spec) (*process.Process, error) {
		spec.Slot = place.Slot
		spec.ID = place.ID
		spec.Dir = subdirectory
		spec.Env = mergeEnv(env, tempVariables(c.Dir, true))
		spec.LowPriority = host.entry.LowPriority
		return host.startProcess(ctx, spec)
	}
	return nil
}

// kvmTrials caches the results of trial boots with KVM.
type kvmTrials struct {
	mu      sync.Mutex
	results map[kvmTrial]error
}

type kvmTrial struct {
	qemu    string
	sandbox wire.SandboxLevel
}

// try returns the result of [vm.Config.TryKVM], which it calls once for each QEMU and kind of sandbox.
func (k *kvmTrials) try(ctx context.Context, c *vm.Config, sandbox wire.SandboxLevel) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	key := kvmTrial{c.QEMU, sandbox}
	if err, ok := k.results[key]; ok {
		return err
	}
	if k.results == nil {
		k.results = make(map[kvmTrial]error)
	}

	err := c.TryKVM(ctx)
	if ctx.Err() == nil {
		k.results[key] = err
	}
	return err
}

// reportEmulation warns the user before a slow boot. If the launcher cannot be reached, the warning is part of the
// worker's result.
func reportEmulation(ctx context.Context, w workerSettings, l *launch, noKVM error) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	t := l.attempt
	text := hint.Add("the virtual machine runs under software emulation, which is many times slower, because KVM does not work: "+noKVM.Error(),
		"use a host on which you may open /dev/kvm, or use a container image")
	r := inventory.Report{Job: t.start.Key.Job, Layer: w.program.Packages[0].Name, Platform: install.Platform(), Emulated: wire.Text(text)}
	if t.primary().Managed() || t.x.installs.report(t, ctx, r, nil) != nil {
		l.warn(text)
	}
}

// explainBoot adds a hint to the error of a boot, which would fail again on this host.
func explainBoot(ctx context.Context, err error) error {
	advice := "use a Linux image for " + vm.Processor() + " that has cloud-init; zorilla docs virtual-machines lists the requirements"
	switch {
	case ctx.Err() != nil:
		return err
	case errors.Is(err, vm.ErrNoAgent):
		advice += "; if the VM is only slow, set " + wire.BootTimeoutVariable + " to 15m in your environment"
	case errors.Is(err, vm.ErrNoFirmware):
		advice = "install the host's package ovmf or edk2, or use an image that boots with a BIOS"
	case !errors.Is(err, vm.ErrStopped):
		return unfit(err)
	}
	return unfit(hint.Errorf(err, "%s", advice))
}

// connectMachine prepares a VM that has booted for the worker's commands.
func connectMachine(ctx context.Context, l *launch, m *vm.Machine) error {
	l.driver = &machineDriver{machine: m, mounted: make(map[mountns.Bind]bool)}
	l.system.platform = m.Platform
	l.system.pilot = vm.Program
	l.system.writable = true
	// The worker is root in the VM, which Open MPI refuses by default.
	l.system.env = slices.DeleteFunc(mergeEnv([]string{"OMPI_ALLOW_RUN_AS_ROOT=1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1"}, m.Env), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(shellVariables, name)
	})

	if l.network != nil {
		l.network.BeforeAccept(func(ctx context.Context, port uint16) {
			_ = m.ForwardPorts(ctx, port) // after an error, the connection is refused
		})
	}

	// Store the worker's files on the VM's disk. The host's path may be on a tmpfs in the VM.
	const storage = "/var/lib/zorilla"
	if err := m.Clear(ctx, storage); err != nil {
		return err
	}
	return m.Bind(ctx, storage, realPath(l.x.Dir.Path))
}

// separateHosts returns a copy of a table in which each worker has a host of its own. Virtual machines on one host
// cannot share a directory or an MPI daemon.
func separateHosts(t *roster.Table) *roster.Table {
	var members []roster.Member
	for rank, m := range t.All() {
		m.Host = roster.Name(rank)
		members = append(members, m)
	}
	return roster.NewTable(t.Network, members)
}
