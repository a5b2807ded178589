package vm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// redHatQEMU is the path of QEMU on Red Hat's systems, where it is not on the PATH.
const redHatQEMU = "/usr/libexec/qemu-kvm"

// isARM reports whether this host, and therefore its VMs, have an ARM processor. The alternative is x86-64.
const isARM = runtime.GOARCH == "arm64"

// Processor returns QEMU's name for the processor of this host and its VMs.
func Processor() string {
	if isARM {
		return "aarch64"
	}
	return "x86_64"
}

// ErrNoQEMU is the error for a host that lacks QEMU.
var ErrNoQEMU = errors.New("this host has no QEMU")

// FindQEMU returns the path of QEMU for VMs with this host's processor. It searches the PATH of env.
func FindQEMU(env []string) (string, error) {
	names := []string{"qemu-system-" + Processor(), redHatQEMU}
	for _, name := range names {
		path, err := process.Find(name, "/", env)
		if err != nil {
			continue
		}
		if _, err := exec.LookPath(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w: no %s on the PATH", ErrNoQEMU, names[0])
}

// ErrNoFirmware is the error for a host that lacks the firmware for a VM that boots with EFI.
var ErrNoFirmware = errors.New("the image boots with EFI, but this host has no EFI firmware for QEMU")

// firmwareOptions returns QEMU's options for the EFI firmware of the host. The variables of the firmware are a copy
// that QEMU discards.
func firmwareOptions(qemu string) ([]string, error) {
	own := filepath.Join(filepath.Dir(qemu), "../share/qemu")
	candidates := [][]string{ // the code, and the variables if they are in a separate file
		{own + "/edk2-x86_64-code.fd", own + "/edk2-i386-vars.fd"},
		{"/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"},
		{"/usr/share/OVMF/OVMF_CODE.fd", "/usr/share/OVMF/OVMF_VARS.fd"},
		{"/usr/share/edk2/ovmf/OVMF_CODE.fd", "/usr/share/edk2/ovmf/OVMF_VARS.fd"},
		{"/usr/share/qemu/ovmf-x86_64-4m-code.bin", "/usr/share/qemu/ovmf-x86_64-4m-vars.bin"},
	}
	if isARM {
		candidates = [][]string{
			{own + "/edk2-aarch64-code.fd"},
			{"/usr/share/AAVMF/AAVMF_CODE.fd"},
			{"/usr/share/edk2/aarch64/QEMU_EFI-pflash.raw"},
		}
	}

	for _, files := range candidates {
		if _, err := os.Stat(files[0]); err != nil {
			continue
		}
		options := []string{"-drive", "if=pflash,format=raw,readonly=on,file=" + strings.ReplaceAll(files[0], ",", ",,")}
		if len(files) > 1 {
			options = append(options, "-drive", "if=pflash,format=raw,snapshot=on,file="+strings.ReplaceAll(files[1], ",", ",,"))
		}
		return options, nil
	}
	return nil, ErrNoFirmware
}

// The names of the files in a machine's directory, in which QEMU starts.
const (
	seedName    = "seed.iso"
	monitorName = "monitor"
	trialName   = "trial.img"
)

func overlayName(disk int) string { return "overlay-" + strconv.Itoa(disk) + ".qcow2" }

// baseOptions returns QEMU's command line for a machine without devices.
func baseOptions(qemu string, kvm bool) []string {
	machine := "pc,graphics=off" // without graphics, the BIOS also writes to the serial port
	if isARM {
		machine = "virt,gic-version=max"
	}
	accelerator := "tcg"
	cpu := "max"
	if kvm {
		accelerator = "kvm"
		cpu = "host"
	}
	return []string{qemu, "-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", "-machine", machine, "-accel", accelerator, "-cpu", cpu}
}

// commandLine returns the command that runs the machine. The serial port of the agent is QEMU's standard input,
// which must be a socket. The console is its standard output.
func (c *Config) commandLine() ([]string, error) {
	argv := append(baseOptions(c.QEMU, c.KVM),
		"-m", fmt.Sprintf("%dM", c.Memory>>20),
		"-smp", fmt.Sprintf("%d,sockets=1", c.Cores),
		"-boot", "strict=on,reboot-timeout=0", // exit if no disk is bootable
		"-smbios", "type=1,serial=ds=nocloud", // cloud-init otherwise looks for the seed before its driver is loaded
		"-chardev", "file,id=console,append=on,path=/dev/stdout", "-serial", "chardev:console",
		"-chardev", "socket,id=agent,fd=0", "-device", "virtio-serial-pci", "-device", "virtserialport,chardev=agent,name="+portName,
		"-netdev", "user,id=net,ipv6=off", "-device", "virtio-net-pci,netdev=net,romfile=",
		"-device", "virtio-rng-pci")

	if !isARM {
		argv = append(argv, "-device", "VGA") // some boot loaders hang without a screen
	}
	if c.Address.IsValid() {
		argv = append(argv, "-chardev", "pipe,id=monitor,path="+monitorName, "-mon", "chardev=monitor,mode=control")
	}
	if c.Hardware.EFI || isARM {
		firmware, err := firmwareOptions(c.QEMU)
		if err != nil {
			return nil, err
		}
		argv = append(argv, firmware...)
	}

	attached := make(map[Controller]int)
	for i, d := range c.Hardware.Disks {
		node, err := c.blockNode(i)
		if err != nil {
			return nil, err
		}
		argv = append(argv, "-blockdev", node)
		for _, device := range devicesFor(d.Controller, attached[d.Controller], i) {
			argv = append(argv, "-device", device)
		}
		attached[d.Controller]++
	}

	return append(argv, "-drive", "if=none,id=seed,format=raw,readonly=on,file.locking=off,file="+seedName, "-device", "virtio-blk-pci,drive=seed"), nil
}

// blockNode returns QEMU's description of disk i with its overlay. It names every format, and forbids a further
// backing file, so that the content of a disk cannot make QEMU open another file.
func (c *Config) blockNode(i int) (string, error) {
	type node = map[string]any
	file := func(path string) node {
		return node{"driver": "file", "filename": path, "locking": "off"} // shared file systems may lack locks
	}
	var backing any
	if d := c.Hardware.Disks[i]; d.File != "" {
		backing = node{"driver": d.Format, "file": file(filepath.Join(c.ImageDir, d.File)), "read-only": true, "backing": nil}
	}
	text, err := json.Marshal(node{
		"node-name": "disk" + strconv.Itoa(i),
		"driver":    "qcow2",
		"file":      file(overlayName(i)),
		"backing":   backing,
		"discard":   "unmap",
		"cache":     node{"no-flush": true}, // the overlay does not outlive the machine
	})
	return string(text), err
}

// devicesFor returns the devices that attach a disk to the machine. Unit is the number of earlier disks on the same
// kind of controller.
func devicesFor(controller Controller, unit, disk int) []string {
	drive := fmt.Sprintf("drive=disk%d,bootindex=%d", disk, disk)
	// If the host's disk is full, the VM must get an error. By default QEMU would pause the VM.
	const report = ",werror=report"
	switch {
	case controller == IDE && !isARM && unit < 4:
		return []string{fmt.Sprintf("ide-hd,bus=ide.%d,unit=%d,%s", unit/2, unit%2, drive+report)}
	case controller == SATA:
		return []string{fmt.Sprintf("ich9-ahci,id=bus%d", disk), fmt.Sprintf("ide-hd,bus=bus%d.0,%s", disk, drive+report)}
	case controller == NVMe:
		return []string{fmt.Sprintf("nvme,serial=disk%d,%s", disk, drive)}
	case controller == VirtioSCSI || controller == LSISAS || controller == VMwareSCSI:
		return []string{fmt.Sprintf("%s,id=bus%d", controller, disk), fmt.Sprintf("scsi-hd,bus=bus%d.0,%s", disk, drive+report)}
	}
	return []string{"virtio-blk-pci," + drive + report}
}

// KVMDevice is the device through which QEMU uses hardware virtualization.
const KVMDevice = "/dev/kvm"

// trialTimeout is the timeout for a trial boot, which takes a fraction of a second if KVM works.
const trialTimeout = 5 * time.Second

// TryKVM returns nil if a trial boot shows that KVM works, and otherwise the reason why it does not. On some hosts
// the device exists, but VMs hang. It uses only the fields QEMU, Dir and Start.
func (c *Config) TryKVM(ctx context.Context) error {
	device, err := os.OpenFile(KVMDevice, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	device.Close()
	return c.trialBoot(ctx, true)
}

// trialBoot boots a program that only makes QEMU exit.
func (c *Config) trialBoot(ctx context.Context, kvm bool) error {
	program := make([]byte, 512)
	argv := baseOptions(c.QEMU, kvm)
	want := 0
	if isARM {
		copy(program, "\x00\x01\x80\x52\x00\x80\xb0\x72\x02\x00\x00\xd4") // mov w0, PSCI_SYSTEM_OFF; hvc 0
		argv = append(argv, "-bios", trialName)
	} else {
		copy(program, "\xb0\x2a\xe6\xf4\xf4") // mov al, 42; out 0xf4, al; hlt
		copy(program[510:], "\x55\xaa")       // the signature of a boot sector
		argv = append(argv, "-device", "isa-debug-exit,iobase=0xf4", "-drive", "if=virtio,format=raw,file.locking=off,file="+trialName)
		want = 42<<1 | 1
	}

	if err := os.WriteFile(filepath.Join(c.Dir, trialName), program, 0o600); err != nil {
		return err
	}

	var output console
	p, err := c.Start(ctx, process.Spec{Argv: argv, Stdout: &output, Stderr: &output})
	if err != nil {
		return err
	}

	timer := time.AfterFunc(trialTimeout, func() { p.Kill(0) })
	defer timer.Stop()
	switch exit := p.Exit(); {
	case exit.Killed:
		return fmt.Errorf("a trial boot did not finish in %v", trialTimeout)
	case exit.Code != want:
		return fmt.Errorf("a trial boot failed: %v", exit)
	}
	return nil
}
