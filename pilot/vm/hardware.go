package vm

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// HardwareName is the name of the JSON file with the [Hardware], in the directory of an installed image.
const HardwareName = "machine.json"

// Limits of an image.
const (
	MaxDisks    = 16
	MaxDiskSize = 4 << 40 // capacity of one disk, in bytes
)

// Hardware describes the machine that an image expects. The launcher has checked the disks.
type Hardware struct {
	Disks  []Disk `json:"disks"` // the first disk is the boot disk
	EFI    bool   `json:"efi,omitempty"`
	Memory int64  `json:"memory,omitempty"` // in bytes; 0 if the image does not say
}

// A Disk is one virtual disk of an image.
type Disk struct {
	File       string     `json:"file,omitempty"`   // name in the image's directory; empty for a blank disk
	Format     string     `json:"format,omitempty"` // "qcow2" or "vmdk"
	Size       int64      `json:"size"`             // capacity in bytes
	Controller Controller `json:"controller"`
}

// A Controller is the kind of device to which a disk is attached. The initial RAM disk of many systems has a
// driver only for the controller with which the system was installed.
type Controller string

// The controllers. Those for SCSI have the names of QEMU's devices.
const (
	Virtio     Controller = "virtio"
	IDE        Controller = "ide"
	SATA       Controller = "sata"
	NVMe       Controller = "nvme"
	VirtioSCSI Controller = "virtio-scsi-pci"
	LSISAS     Controller = "mptsas1068"
	VMwareSCSI Controller = "pvscsi"
)

// ReadHardware reads the description of the image that is installed in dir. It refuses disks that are outside dir,
// because QEMU opens them by their paths.
func ReadHardware(dir string) (*Hardware, error) {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	data, err := disk.ReadSmall(disk.FS{Dir: root}, HardwareName)
	if err != nil {
		return nil, err
	}
	h := new(Hardware)
	if err := json.Unmarshal(data, h); err != nil {
		return nil, fmt.Errorf("read %s: %w", HardwareName, err)
	}
	if len(h.Disks) == 0 {
		return nil, errors.New("the image has no disk")
	}

	for _, d := range h.Disks {
		if d.File == "" {
			continue
		}
		if info, err := root.Lstat(d.File); err != nil || !info.Mode().IsRegular() {
			return nil, fmt.Errorf("the disk %.64q is not a regular file of the image", d.File)
		}
	}
	return h, nil
}
