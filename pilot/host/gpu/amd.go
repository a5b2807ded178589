package gpu

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// A node is an AMD GPU in the kernel's topology. Its fields are empty if they are unknown.
type node struct {
	guid     string
	address  string // on the PCI bus; the partitions of a card may share it
	uuid     string
	hostName Name // see [Device]
}

// amdNodes returns the GPUs that this process may open, in ROCm's order. A container sees the whole topology of its
// host, but has the device files of only its own GPUs.
func amdNodes(root string) (nodes []node) {
	topology := filepath.Join(root, "sys/class/kfd/kfd/topology/nodes")
	hasWithheld := false
	for _, number := range numbered(topology, "") {
		dir := filepath.Join(topology, strconv.Itoa(number))
		id, _ := os.ReadFile(filepath.Join(dir, "gpu_id")) // fails if a control group withholds the device
		n := node{guid: strings.TrimSpace(string(id))}
		if n.guid == "0" { // a processor
			continue
		}

		properties := readTable(filepath.Join(dir, "properties"), " ")
		minor, hasFile := properties["drm_render_minor"]
		lacksFile := hasFile && !mayOpen(filepath.Join(root, "dev/dri/renderD"+minor))
		if n.guid == "" || lacksFile {
			hasWithheld = true
			continue
		}

		domain, _ := strconv.Atoi(properties["domain"]) // old kernels have only the domain 0
		if at, err := strconv.Atoi(properties["location_id"]); err == nil {
			n.address = fmt.Sprintf("%04X:%02X:%02X.%X", domain, at>>8&0xff, at>>3&0x1f, at&7)
		}
		unique, _ := strconv.ParseUint(properties["unique_id"], 10, 64) // 0 if the card has none
		if unique != 0 {
			n.uuid = fmt.Sprintf("GPU-%016x", unique)
		}
		nodes = append(nodes, n)
	}

	for i, n := range nodes {
		if hasWithheld && n.uuid != "" {
			nodes[i].hostName = Name(amdPrefix + n.uuid)
		}
	}
	return nodes
}

// An amdCard holds what rocm-smi reports about a device. The keys are in lower case, because versions differ in that.
type amdCard map[string]string

// queryAMD runs rocm-smi with the given options, and returns its report on each device. That is nil for a device that
// it does not list.
func queryAMD(ctx context.Context, devices []Device, options ...string) []amdCard {
	if !hasAMD(devices) {
		return nil
	}
	out := toolOutput(ctx, "rocm-smi", append(options, "--showproductname", "--showbus", "--json")...)
	var listed map[string]map[string]string
	if json.Unmarshal([]byte(out), &listed) != nil {
		return nil
	}

	cards := make([]amdCard, len(devices))
	for key, fields := range listed {
		c := make(amdCard)
		for name, value := range fields {
			c[strings.ToLower(name)] = strings.TrimSpace(value)
		}
		for i, d := range devices {
			if d.Name.IsAMD() && c.describes(key, d) {
				cards[i] = c
			}
		}
	}
	return cards
}

// describes reports whether the card with a key such as "card0" is the device. It uses the most exact property that
// both have.
func (c amdCard) describes(key string, d Device) bool {
	_, err := strconv.Atoi(c["guid"]) // old versions have none, and others may report N/A
	switch {
	case err == nil && d.node.guid != "":
		return c["guid"] == d.node.guid
	case c["pci bus"] != "" && d.node.address != "":
		return strings.EqualFold(c["pci bus"], d.node.address)
	}
	return key == "card"+d.Name.ID()
}

// amdModels sets the models of the AMD devices.
func amdModels(ctx context.Context, devices []Device, models []string) {
	for i, c := range queryAMD(ctx, devices) {
		if c != nil {
			models[i] = c["card series"]
		}
	}
}

// idleUse is the highest utilisation of an idle GPU, in percent.
const idleUse = 10

// amdInUse marks the AMD devices that are busy.
func amdInUse(ctx context.Context, devices []Device, busy []bool) {
	for i, c := range queryAMD(ctx, devices, "--showuse") {
		if use, err := strconv.Atoi(c["gpu use (%)"]); err == nil {
			busy[i] = use > idleUse
		}
	}
}
