package vm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// Config describes a machine to boot.
type Config struct {
	QEMU string // see [FindQEMU]
	KVM  bool   // see [Config.TryKVM]
	// Start starts QEMU in Dir, with the arguments and standard streams of spec.
	Start func(ctx context.Context, spec process.Spec) (*process.Process, error)
	// Dir is an empty directory for the machine's own files. The caller removes it after [Machine.Close].
	Dir string
	// Socket is the path at which the machine listens for stubs. It must be outside Dir, where QEMU could replace it.
	Socket  string
	Program string // a path by which the pilot's binary can be read and executed

	ImageDir string
	Hardware *Hardware
	Memory   int64 // in bytes
	Cores    int

	Rank int // gives the VM its host name
	// Address is the VM's address in the job's private network. It is zero if the job has none.
	Address netip.Addr
	// Hosts holds further lines for the VM's /etc/hosts.
	Hosts string
	// Shielded makes commands start with SIGUSR1 and SIGUSR2 ignored; see [process.Config].
	Shielded bool
	// Timeout is how long the VM has to start the agent. A VM that is still writing to its console gets up to
	// three times as long.
	Timeout time.Duration
}

// ErrNoAgent is wrapped by the error for a VM that did not start the agent in time.
var ErrNoAgent = errors.New("the virtual machine did not call back")

const (
	// minBootDisk is the smallest capacity of a boot disk, in bytes. Cloud images are nearly full, and cloud-init
	// grows their file system to the size of the disk.
	minBootDisk = 64 << 30
	// maxTail is the size of the console output in an error, in bytes. The error must fit in [wire.MaxReason].
	maxTail = 640
)

// Boot starts a machine, and waits until its agent has called back. Ctx bounds only the boot. The errors of a
// machine that has stopped or timed out end with the last lines of its console.
func Boot(ctx context.Context, c *Config) (_ *Machine, err error) {
	argv, err := c.commandLine()
	if err != nil {
		return nil, err
	}
	if err := c.writeDisks(); err != nil {
		return nil, fmt.Errorf("create the disks of the virtual machine: %w", err)
	}

	m := newMachine()
	defer func() {
		if err != nil {
			m.Close()
		}
	}()

	if c.Address.IsValid() {
		m.ports, err = newPortForwarder(filepath.Join(c.Dir, monitorName), c.Address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(m.ctx, m.ports.close)
	}

	conn, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}

	var vmOutput, qemuOutput console
	qemu, err := c.Start(ctx, process.Spec{Argv: argv, Stdin: theirs, Stdout: &vmOutput, Stderr: &qemuOutput})
	theirs.Close()
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("start QEMU: %w", err)
	}

	context.AfterFunc(m.ctx, func() { qemu.Kill(0) })
	m.running.Go(func() {
		if exit := qemu.Exit(); exit.Success() {
			m.stop(fmt.Errorf("%w%s", ErrPoweredOff, vmOutput.describe()))
		} else {
			m.stop(fmt.Errorf("%w: QEMU failed: %v%s", ErrStopped, exit, qemuOutput.tail(maxTail)))
		}
	})

	defer context.AfterFunc(ctx, func() { m.stop(context.Cause(ctx)) })()
	booting, booted := context.WithCancel(m.ctx)
	defer booted()
	m.running.Go(func() {
		if waited, expired := vmOutput.awaitTimeout(booting, c.Timeout); expired {
			m.stop(fmt.Errorf("%w within %v%s", ErrNoAgent, waited, vmOutput.describe()))
		}
	})

	if err := m.connect(conn, c.Socket, c.Program); err != nil {
		return nil, err
	}
	if m.ports != nil {
		m.running.Go(m.pollPorts)
	}
	return m, nil
}

// describe returns the end of an error message, with the last lines of a VM's console.
func (c *console) describe() string {
	if tail := c.tail(maxTail); tail != "" {
		return "; its console ends with:" + tail
	}
	return "; its console is empty"
}

// writeDisks creates the overlays and the seed.
func (c *Config) writeDisks() error {
	for i, d := range c.Hardware.Disks {
		if i == 0 {
			d.Size = max(d.Size, minBootDisk)
		}
		if err := writeOverlay(filepath.Join(c.Dir, overlayName(i)), d.Size); err != nil {
			return err
		}
	}

	program, err := os.Open(c.Program)
	if err != nil {
		return err
	}
	defer program.Close()

	// A new instance ID makes cloud-init run the script, even if the appliance has booted before.
	metadata := fmt.Sprintf("instance-id: zorilla-%s\nlocal-hostname: %s\n", rand.Text(), roster.Name(c.Rank))
	return writeSeed(filepath.Join(c.Dir, seedName),
		seedFile{"meta-data", strings.NewReader(metadata)},
		seedFile{"user-data", strings.NewReader(c.script())},
		seedFile{"vendor-data", strings.NewReader(vendorData)},
		seedFile{filepath.Base(Program), program})
}

// vendorData saves the generation of an RSA key for the VM's sshd, which is slow under emulation.
const vendorData = "#cloud-config\nssh_genkeytypes: [ed25519]\n"

// bootScript runs at the end of the VM's boot. It starts the agent in the background, so that the boot
// completes. If a step fails, the VM powers off, and the host reports the console's output at once.
//
// The VM has its address in the job's network in addition to the one from QEMU's DHCP server. The two routes
// override the default route, so that programs find and announce the address that other workers can reach.
const bootScript = `
exec </dev/null
for device in /dev/ttyS0 /dev/ttyAMA0 /dev/console; do
	if (echo >"$device") 2>/dev/null; then exec >"$device" 2>&1; break; fi
done
(
	set -e
	trap 'poweroff -f' EXIT
	echo "$name" >/proc/sys/kernel/hostname
	others=$(grep -v "[[:space:]]$name\$" /etc/hosts || :)
	printf '%s%s\n' "$hosts" "$others" >/etc/hosts
	if [ -n "$address" ]; then
		set -- $(ip route get 10.0.2.2)
		ip address add "$address/32" dev "$3"
		ip route add 0.0.0.0/1 via 10.0.2.2 src "$address"
		ip route add 128.0.0.0/1 via 10.0.2.2 src "$address"
	fi
	modprobe virtio_console 2>/dev/null || :
	mkdir -p "${program%/*}"
	mount -r -t iso9660 LABEL=CIDATA "${program%/*}"
	shell=$(command -v bash || echo /bin/sh)
	cd /
	env -i HOME=/root USER=root LOGNAME=root SHELL="$shell" PATH="$PATH" \
		setsid "$shell" -l -c 'exec "$0" "$@"' "$program" $arguments
) &
`

// script returns the seed's user data.
func (c *Config) script() string {
	name := roster.Name(c.Rank)
	address := ""
	hosts := c.Hosts
	if c.Address.IsValid() {
		address = c.Address.String()
	} else {
		hosts += "127.0.1.1 " + name + "\n"
	}
	arguments := Subcommand + " " + roleAgent
	if c.Shielded {
		arguments += " " + optionShielded
	}
	return fmt.Sprintf("#!/bin/sh\nname=%s address=%s program=%s arguments='%s' hosts='%s'%s", name, address, Program, arguments, hosts, bootScript)
}
