package gpu

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// An instance is a part of a card that is divided with Multi-Instance GPU (MIG). CUDA selects it only by its UUID.
type instance struct {
	uuid    string
	card    string // the UUID of its card
	index   string // its number on that card
	profile string // such as "1g.5gb"
}

// unlikelyTimeout limits the search for instances on a host where nothing suggests that there are any.
const unlikelyTimeout = 5 * time.Second

// findInstances returns the instances of the cards, and whether the driver's files show that there are any. Only
// nvidia-smi knows their UUIDs. It is slow, and hangs on a faulty card, so it is asked only if necessary.
func findInstances(ctx context.Context, root string, cards []card) (instances []instance, isDivided bool) {
	dir := filepath.Join(root, "proc/driver/nvidia/capabilities")
	for _, c := range cards {
		minor := strings.TrimPrefix(c.file, nvidiaFile)
		if len(numbered(filepath.Join(dir, "gpu"+minor, "mig"), "gi")) > 0 {
			return listInstances(ctx), true
		}
	}
	if _, err := os.Stat(dir); err == nil {
		return nil, false
	}

	// A container may hide the directory.
	ctx, cancel := context.WithTimeout(ctx, unlikelyTimeout)
	defer cancel()
	return listInstances(ctx), false
}

// instancesFor returns the instances of the host, if one of the devices is an instance.
func instancesFor(ctx context.Context, devices []Device) []instance {
	if !slices.ContainsFunc(devices, func(d Device) bool { return d.Name.isMIG() }) {
		return nil
	}
	return listInstances(ctx)
}

// The lines of "nvidia-smi -L". A card's instances follow it.
var (
	cardLine     = lazyregexp.New(`^GPU \d+: .*\(UUID: (GPU-[\w-]+)\)`)
	instanceLine = lazyregexp.New(`^\s*MIG (\S+)\s+Device\s+(\d+): \(UUID: (MIG-[\w/-]+)\)`)
)

func listInstances(ctx context.Context) (instances []instance) {
	card := ""
	for line := range strings.Lines(toolOutput(ctx, "nvidia-smi", "-L")) {
		if m := cardLine.FindStringSubmatch(line); m != nil {
			card = m[1]
		}
		if m := instanceLine.FindStringSubmatch(line); m != nil {
			instances = append(instances, instance{uuid: m[3], card: card, index: m[2], profile: m[1]})
		}
	}
	return instances
}

// instanceOf returns the instance with a name, or a zero value.
func instanceOf(name Name, instances []instance) instance {
	for _, m := range instances {
		if name.isMIG() && strings.HasPrefix(m.uuid, string(name)) {
			return m
		}
	}
	if rest, ok := strings.CutPrefix(string(name), "MIG-GPU-"); ok { // the format before driver 470, which remains valid
		card, _, _ := strings.Cut(rest, "/")
		return instance{card: "GPU-" + card}
	}
	return instance{}
}

// isIdle reports whether the output of "nvidia-smi -q -x" shows that other programs use only other parts of the
// instance's card. The list of compute programs cannot tell, because it has only the card's UUID.
func (i instance) isIdle(report string, isOwn func(pid int) bool) bool {
	for card := range strings.SplitSeq(report, "<gpu id=") {
		if i.index == "" || !strings.Contains(card, "<uuid>"+i.card+"</uuid>") {
			continue
		}

		own := ""
		for _, device := range strings.Split(card, "<mig_device>")[1:] {
			if element(device, "index") == i.index {
				own = element(device, "gpu_instance_id")
			}
		}
		mayUse := func(process string) bool {
			pid, _ := strconv.Atoi(element(process, "pid")) // 0 is no process of ours
			id := element(process, "gpu_instance_id")
			_, err := strconv.Atoi(id)
			return !isOwn(pid) && (id == own || err != nil)
		}
		return own != "" && !slices.ContainsFunc(strings.Split(card, "<process_info>")[1:], mayUse)
	}
	return false
}

// element returns the text of the first XML element with a name, or "".
func element(xml, name string) string {
	_, text, _ := strings.Cut(xml, "<"+name+">")
	text, _, _ = strings.Cut(text, "<")
	return text
}
