package appliance

import (
	"cmp"
	"encoding/xml"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

// An envelope holds the parts of an OVF descriptor (DMTF DSP0243, versions 1 and 2) that a boot depends on, with the
// extensions of VirtualBox and VMware. Namespaces are ignored.
type envelope struct {
	Files   []fileReference `xml:"References>File"`
	Disks   []virtualDisk   `xml:"DiskSection>Disk"`
	Systems []system        `xml:"VirtualSystem"`
}

type fileReference struct {
	ID          string `xml:"id,attr"`
	Name        string `xml:"href,attr"`
	Compression string `xml:"compression,attr"`
	ChunkSize   string `xml:"chunkSize,attr"`
}

type virtualDisk struct {
	ID       string `xml:"diskId,attr"`
	File     string `xml:"fileRef,attr"`
	Parent   string `xml:"parentRef,attr"`
	Capacity string `xml:"capacity,attr"`
	Units    string `xml:"capacityAllocationUnits,attr"`
}

type system struct {
	OSType       string    `xml:"OperatingSystemSection>OSType"` // VirtualBox's name, such as "Debian_64"
	Items        []item    `xml:"VirtualHardwareSection>Item"`
	StorageItems []item    `xml:"VirtualHardwareSection>StorageItem"`
	Settings     []setting `xml:"VirtualHardwareSection>Config"`
	Firmware     struct {
		Type string `xml:"type,attr"`
	} `xml:"Machine>Hardware>Firmware"`
}

type setting struct {
	Key   string `xml:"key,attr"`
	Value string `xml:"value,attr"`
}

// An item is a device of a system.
type item struct {
	ID       string `xml:"InstanceID"`
	Parent   string
	Type     int    `xml:"ResourceType"`
	SubType  string `xml:"ResourceSubType"`
	Resource string `xml:"HostResource"`
	Quantity string `xml:"VirtualQuantity"`
	Units    string `xml:"AllocationUnits"`
}

// The types of items, from the class CIM_ResourceAllocationSettingData.
const (
	itemMemory = 4
	itemIDE    = 5
	itemSCSI   = 6
	itemDisk   = 17
)

// readDescriptor sets the appliance's processor, hardware and disks.
func (a *Appliance) readDescriptor(text []byte) error {
	var e envelope
	if err := xml.Unmarshal(text, &e); err != nil {
		return invalidf("the OVF descriptor: %.200q", err.Error())
	}
	if len(e.Systems) != 1 {
		return hint.Errorf(invalidf("the appliance does not consist of a single machine"), "run VBoxManage export NAME -o NAME.ova --manifest")
	}

	s := e.Systems[0]
	switch name := strings.ToLower(s.OSType); {
	case strings.HasPrefix(name, "win"):
		return invalidf("the operating system is %.64q, but it must be Linux", s.OSType)
	case strings.HasSuffix(name, "_arm64"):
		a.Processor = "arm64"
	case name != "":
		a.Processor = "amd64"
	}

	a.hardware.EFI = strings.HasPrefix(s.Firmware.Type, "EFI") || slices.Contains(s.Settings, setting{"firmware", "efi"})
	items := slices.Concat(s.Items, s.StorageItems)
	for _, it := range items {
		switch it.Type {
		case itemMemory:
			a.hardware.Memory = int64(bytesOf(it.Quantity, cmp.Or(it.Units, "MegaBytes")))
		case itemDisk:
			controller, _ := find(items, func(other item) bool { return other.ID == it.Parent })
			if err := a.addDisk(&e, path.Base(it.Resource), controllerOf(controller)); err != nil {
				return err
			}
		}
	}

	if len(a.disks) == 0 {
		return invalidf("the appliance has no disk")
	}
	return nil
}

func find[T any](list []T, match func(T) bool) (found T, ok bool) {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i], true
	}
	return found, false
}

// addDisk adds the disk with the given ID.
func (a *Appliance) addDisk(e *envelope, id string, controller vm.Controller) (err error) {
	d, ok := find(e.Disks, func(d virtualDisk) bool { return d.ID == id })
	file, hasFile := find(e.Files, func(f fileReference) bool { return f.ID == d.File })
	var source diskSource
	added := vm.Disk{Controller: controller}

	switch {
	case len(a.disks) == vm.MaxDisks:
		return invalidf("the appliance has more than %d disks", vm.MaxDisks)
	case !ok || (d.File != "" && !hasFile):
		return invalidf("the descriptor does not define the disk %.64q", id)
	case d.Parent != "" || file.ChunkSize != "":
		return hint.Errorf(invalidf("the disk %.64q consists of several files", id), convertHint)
	case !slices.Contains([]string{"", "identity", "gzip"}, file.Compression):
		return invalidf("the disk %.64q has the unknown compression %.64q", id, file.Compression)
	case d.File == "":
		added.Size, err = checkCapacity(bytesOf(d.Capacity, d.Units))
	default:
		source = diskSource{name: path.Clean(file.Name), gzipped: file.Compression == "gzip"}
	}

	a.disks = append(a.disks, source)
	a.hardware.Disks = append(a.hardware.Disks, added)
	return err
}

// controllerOf returns the controller that is most similar to an item. QEMU has neither BusLogic's nor LSI's
// parallel SCSI controller of VirtualBox.
func controllerOf(it item) vm.Controller {
	switch kind := strings.ToLower(it.SubType); {
	case it.Type == itemIDE:
		return vm.IDE
	case strings.Contains(kind, "ahci"):
		return vm.SATA
	case strings.Contains(kind, "nvme"):
		return vm.NVMe
	case kind == "lsilogicsas":
		return vm.LSISAS
	case kind == "virtualscsi":
		return vm.VMwareSCSI
	case it.Type == itemSCSI || strings.Contains(kind, "scsi"):
		return vm.VirtioSCSI
	}
	return vm.Virtio
}

// bytesOf converts a quantity with units such as "byte * 2^20" or "MegaBytes" to bytes. It returns 0 if either is
// invalid, or if the result is out of range.
func bytesOf(quantity, units string) uint64 {
	units = strings.ToLower(strings.ReplaceAll(units, " ", ""))
	exponents := map[string]string{"": "0", "byte": "0", "kilobytes": "10", "megabytes": "20", "gigabytes": "30"}
	shift, shiftErr := strconv.ParseUint(cmp.Or(exponents[units], strings.TrimPrefix(units, "byte*2^")), 10, 6)
	n, err := strconv.ParseUint(strings.TrimSpace(quantity), 10, 64)
	if err != nil || shiftErr != nil || n > uint64(vm.MaxDiskSize)>>shift {
		return 0
	}
	return n << shift
}
