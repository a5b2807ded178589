package gpu

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// nvidiaFile, followed by a number, is the device file of a card.
const nvidiaFile = "/dev/nvidia"

// A card is an NVIDIA GPU as its driver describes it.
type card struct {
	file     string
	uuid     string // empty if unknown
	hostName Name   // see [Device]
}

// nvidiaCards returns the cards that this process may open, in the order of the PCI bus.
func nvidiaCards(root string) (cards []card) {
	var files []string
	for _, minor := range numbered(filepath.Join(root, "dev"), "nvidia") {
		file := nvidiaFile + strconv.Itoa(minor)
		if mayOpen(filepath.Join(root, file)) {
			files = append(files, file)
		}
	}

	dir := filepath.Join(root, "proc/driver/nvidia/gpus")
	addresses, _ := os.ReadDir(dir) // sorted, and missing without the driver
	for _, address := range addresses {
		info := readTable(filepath.Join(dir, address.Name(), "information"), ":")
		file := nvidiaFile + info["Device Minor"]
		if i := slices.Index(files, file); i >= 0 {
			cards = append(cards, card{file: file, uuid: info["GPU UUID"]})
			files = slices.Delete(files, i, i+1)
		}
	}
	if len(cards) < len(addresses) {
		for i, c := range cards {
			cards[i].hostName = Name(c.uuid)
		}
	}
	if len(cards) > 0 { // the remaining files belong to no card
		return cards
	}

	for _, file := range files {
		cards = append(cards, card{file: file})
	}
	return cards
}

// nvidiaDevices returns the cards as devices. It replaces a card that is divided by its MIG instances, which come last.
func nvidiaDevices(ctx context.Context, root string, cards []card) (devices []Device, err error) {
	if len(cards) == 0 {
		return nil, nil
	}
	instances, isDivided := findInstances(ctx, root, cards)
	if len(instances) == 0 && isDivided { // without UUIDs, only the first device can be selected with every driver
		return []Device{{Name: "0"}}, context.Cause(ctx)
	}
	if len(instances) == 0 {
		for i, c := range cards {
			devices = append(devices, Device{Name: Name(strconv.Itoa(i)), File: c.file, hostName: c.hostName})
		}
		return devices, nil
	}

	// Beside a MIG instance, the numbers of whole cards depend on the driver's version.
	for _, r := range queryCards(ctx, "index,uuid") {
		hasInstances := slices.ContainsFunc(instances, func(m instance) bool { return m.card == r.uuid })
		if !hasInstances && r.index < len(cards) {
			devices = append(devices, Device{Name: Name(r.uuid), File: cards[r.index].file})
		}
	}
	for _, m := range instances {
		devices = append(devices, Device{Name: Name(m.uuid)})
	}
	return devices, context.Cause(ctx)
}

// A row is a card as nvidia-smi describes it.
type row struct {
	index       int
	uuid, model string
}

// queryCards asks nvidia-smi for the fields "index,uuid" or "index,uuid,name" of each card.
func queryCards(ctx context.Context, fields string) (rows []row) {
	for line := range strings.Lines(toolOutput(ctx, "nvidia-smi", "--query-gpu="+fields, "--format=csv,noheader")) {
		number, rest, _ := strings.Cut(line, ",")
		uuid, model, _ := strings.Cut(rest, ",")
		if index, err := strconv.ParseUint(number, 10, 16); err == nil {
			rows = append(rows, row{int(index), strings.TrimSpace(uuid), strings.TrimSpace(model)})
		}
	}
	return rows
}

// locate returns the card of a device, and its MIG instance if it is one. Either is zero if it is unknown.
func locate(name Name, rows []row, instances []instance) (row, instance) {
	part := instanceOf(name, instances)
	if part.card != "" {
		name = Name(part.card)
	}
	for _, r := range rows {
		if !name.IsAMD() && name.matches(r.index, r.uuid) {
			return r, part
		}
	}
	return row{}, part
}

// nvidiaModels sets the models of the NVIDIA devices. That of a MIG instance ends with its profile.
func nvidiaModels(ctx context.Context, devices []Device, models []string) {
	if !HasNVIDIA(devices) {
		return
	}
	rows := queryCards(ctx, "index,uuid,name")
	instances := instancesFor(ctx, devices)
	for i, d := range devices {
		card, part := locate(d.Name, rows, instances)
		models[i] = card.model
		if part.profile != "" {
			models[i] += " MIG " + part.profile
		}
	}
}

// nvidiaInUse marks the NVIDIA devices on which other programs run.
func nvidiaInUse(ctx context.Context, devices []Device, isOwn func(pid int) bool, busy []bool) {
	if !HasNVIDIA(devices) {
		return
	}
	used := make(map[string]bool) // by UUID
	for line := range strings.Lines(toolOutput(ctx, "nvidia-smi", "--query-compute-apps=gpu_uuid,pid", "--format=csv,noheader")) {
		uuid, text, _ := strings.Cut(line, ",")
		pid, err := strconv.Atoi(strings.TrimSpace(text))
		if err == nil && !isOwn(pid) {
			used[strings.TrimSpace(uuid)] = true
		}
	}
	if len(used) == 0 {
		return
	}

	rows := queryCards(ctx, "index,uuid")
	instances := instancesFor(ctx, devices)
	var report string
	if len(instances) > 0 {
		report = toolOutput(ctx, "nvidia-smi", "-q", "-x")
	}
	for i, d := range devices {
		card, part := locate(d.Name, rows, instances)
		cardInUse := used[card.uuid] && !part.isIdle(report, isOwn)
		busy[i] = used[string(d.Name)] || cardInUse
	}
}
