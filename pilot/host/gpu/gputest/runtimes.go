package gputest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Sees returns the models or MIG profiles that a program with the environment finds: first with CUDA, then with HIP.
func (h Host) Sees(env []string) string {
	vars := make(map[string]string)
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		vars[name] = value
	}

	var seen []string
	for _, d := range slices.Concat(h.cuda(vars), h.hip(vars)) {
		seen = append(seen, d.label)
	}
	return strings.Join(seen, " ")
}

type device struct{ label, uuid string }

// cuda follows "CUDA Environment Variables" in the CUDA Programming Guide, and "CUDA Device Enumeration" in the MIG
// User Guide for drivers before 570. With these, only the first MIG instance has a number if there is one.
func (h Host) cuda(vars map[string]string) []device {
	cards := usable(h.NVIDIA)
	if vars["CUDA_DEVICE_ORDER"] != "PCI_BUS_ID" {
		slices.SortStableFunc(cards, func(a, b Card) int { return b.Speed - a.Speed })
	}

	var whole, instances []device
	for _, c := range cards {
		if len(c.Instances) == 0 {
			whole = append(whole, device{c.Model, c.uuid()})
		}
		for _, profile := range c.Instances {
			instances = append(instances, device{profile, instanceUUID(profile)})
		}
	}
	numbered := whole
	if len(instances) > 0 {
		numbered = instances[:1]
	}

	if list, ok := vars["CUDA_VISIBLE_DEVICES"]; ok {
		return filter(list, numbered, slices.Concat(whole, instances))
	}
	return numbered
}

// hip follows RvdFilter in amd_filter_device.cpp of ROCR-Runtime, and then Device::init in rocdevice.cpp of ROCm/clr.
// Flag::init there makes an empty variable an invalid list.
func (h Host) hip(vars map[string]string) (devices []device) {
	for _, c := range usable(h.AMD) {
		devices = append(devices, device{c.Model, fmt.Sprintf("GPU-%016x", c.Bus)})
	}
	if list, ok := vars["ROCR_VISIBLE_DEVICES"]; ok {
		devices = filter(list, devices, devices)
	}
	for _, name := range []string{"HIP_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES"} {
		if list, ok := vars[name]; ok {
			return filter(list, devices, devices)
		}
	}
	return devices
}

// filter returns the devices that a list selects by number or by the beginning of a UUID. An invalid or repeated
// entry ends the list.
func filter(list string, numbered, all []device) (kept []device) {
	for id := range strings.SplitSeq(list, ",") {
		var found device
		if n, err := strconv.ParseUint(id, 10, 16); err == nil && int(n) < len(numbered) {
			found = numbered[n]
		}
		for _, d := range all {
			if len(id) > len("GPU-") && strings.HasPrefix(d.uuid, id) {
				found = d
			}
		}
		if found.label == "" || slices.Contains(kept, found) {
			break
		}
		kept = append(kept, found)
	}
	return kept
}
