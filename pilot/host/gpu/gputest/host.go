// Package gputest imitates a host with GPUs: the files of its drivers, the vendors' tools, and the rules by which
// CUDA and HIP select devices. It shares no code with package gpu.
package gputest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A Host has the cards that a process can see or open.
type Host struct {
	NVIDIA []Card // in the order of the PCI bus
	AMD    []Card // in the order of the kernel's topology

	Container bool // the directory in which NVIDIA's driver shows MIG instances is hidden
	OldROCm   bool // rocm-smi reports no GUID
}

// A Card is one GPU.
type Card struct {
	Model    string // unique on the host
	Minor    int    // NVIDIA: the number of its device file
	Speed    int    // NVIDIA: higher is faster
	Bus      int    // AMD: its place on the PCI bus
	Withheld bool   // the host has the card, but the process lacks its device file

	Instances []string // NVIDIA: the MIG profiles, which are unique on the host
	Busy      []string // the model or the profiles on which the process OtherPID runs
}

// OtherPID is the process that uses the busy devices. No real process has such a high ID.
const OtherPID = 1 << 30

func (c Card) uuid() string { return "GPU-" + c.Model + "-0123" }

func instanceUUID(profile string) string {
	return "MIG-" + strings.ReplaceAll(profile, ".", "-") + "-0123"
}

// usable returns the cards that the process can open.
func usable(cards []Card) []Card {
	return slices.DeleteFunc(slices.Clone(cards), func(c Card) bool { return c.Withheld })
}

// Root writes the files of the host's drivers below a new directory, and returns that.
func (h Host) Root(t testing.TB) string {
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	for i, c := range h.NVIDIA {
		write("dev/nvidiactl", "")
		if !c.Withheld {
			write(fmt.Sprint("dev/nvidia", c.Minor), "")
		}
		write(fmt.Sprintf("proc/driver/nvidia/gpus/0000:%02x:00.0/information", 9+i),
			fmt.Sprintf("Model: \t\t %s\nGPU UUID: \t %s\nDevice Minor: \t %d\n", c.Model, c.uuid(), c.Minor))
		if h.Container {
			continue
		}
		write("proc/driver/nvidia/capabilities/mig/config", "")
		for j := range c.Instances {
			write(fmt.Sprintf("proc/driver/nvidia/capabilities/gpu%d/mig/gi%d/access", c.Minor, j+7), "")
		}
	}

	const nodes = "sys/class/kfd/kfd/topology/nodes"
	for i, c := range h.AMD {
		write(nodes+"/0/gpu_id", "0\n")
		dir := fmt.Sprint(nodes, "/", 9+i) // 10 sorts before 9 as a text
		write(dir+"/gpu_id", fmt.Sprintln(1000+c.Bus))
		write(dir+"/properties", fmt.Sprintf("location_id %d\ndomain 0\ndrm_render_minor %d\nunique_id %d\n", c.Bus<<8, 128+i, c.Bus))
		if !c.Withheld {
			write(fmt.Sprint("dev/dri/renderD", 128+i), "")
		}
	}
	return root
}

// InstallTools puts nvidia-smi and rocm-smi first on the PATH. They are shell scripts. The test must not be parallel.
func (h Host) InstallTools(t testing.TB) {
	dir := t.TempDir()
	for name, text := range map[string]string{"nvidia-smi": h.nvidiaSMI(), "rocm-smi": h.rocmSMI()} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

// nvidiaSMI returns a script with the formats of NVIDIA's MIG User Guide. Its list of programs has only the UUIDs of
// whole cards.
func (h Host) nvidiaSMI() string {
	var short, long, list, programs, xml strings.Builder
	for i, c := range usable(h.NVIDIA) {
		fmt.Fprintf(&short, "%d, %s\n", i, c.uuid())
		fmt.Fprintf(&long, "%d, %s, %s\n", i, c.uuid(), c.Model)
		fmt.Fprintf(&list, "GPU %d: %s (UUID: %s)\n", i, c.Model, c.uuid())
		fmt.Fprintf(&xml, "<gpu id=\"%d\">\n", i)
		for j, profile := range c.Instances {
			fmt.Fprintf(&list, "  MIG %-11s Device %2d: (UUID: %s)\n", profile, j, instanceUUID(profile))
			fmt.Fprintf(&xml, "<mig_device><index>%d</index><gpu_instance_id>%d</gpu_instance_id></mig_device>\n", j, j+7)
		}
		fmt.Fprintf(&xml, "<uuid>%s</uuid>\n", c.uuid())
		for _, used := range c.Busy {
			id := "N/A"
			if j := slices.Index(c.Instances, used); j >= 0 {
				id = strconv.Itoa(j + 7)
			}
			fmt.Fprintf(&programs, "%s, %d\n", c.uuid(), OtherPID)
			fmt.Fprintf(&xml, "<process_info><gpu_instance_id>%s</gpu_instance_id><pid>%d</pid></process_info>\n", id, OtherPID)
		}
		xml.WriteString("</gpu>\n")
	}
	return fmt.Sprintf(`case $1 in
--query-gpu=index,uuid) printf %%s '%s' ;;
--query-gpu=index,uuid,name) printf %%s '%s' ;;
--query-compute-apps=gpu_uuid,pid) printf %%s '%s' ;;
-L) printf %%s '%s' ;;
-q) printf %%s '%s' ;;
*) exit 2 ;;
esac
`, &short, &long, &programs, &list, &xml)
}

// rocmSMI returns a script that numbers the cards by their PCI address, as src/rocm_smi_main.cc of rocm_smi_lib does.
func (h Host) rocmSMI() string {
	report := map[string]map[string]string{"system": {}}
	for i, c := range slices.SortedFunc(slices.Values(h.AMD), func(a, b Card) int { return a.Bus - b.Bus }) {
		fields := map[string]string{"Card Series": c.Model, "GPU use (%)": strconv.Itoa(97 * len(c.Busy))}
		if h.OldROCm {
			fields["PCI Bus"] = fmt.Sprintf("0000:%02X:00.0", c.Bus)
		} else {
			fields["GUID"] = strconv.Itoa(1000 + c.Bus)
		}
		report[fmt.Sprint("card", i)] = fields
	}
	text, _ := json.Marshal(report) // strings always have an encoding
	return fmt.Sprintf("echo '%s'\n", text)
}
