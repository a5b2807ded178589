package benchmarks_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// A reading is a sample of a process's resource usage since its start.
type reading struct {
	cpu     time.Duration
	peak    int64 // most resident memory, in bytes
	traffic int64 // bytes that its host has sent and received, with packet headers and without loopback
}

// since returns the usage after an earlier reading. The peak remains that of the process's whole life.
func (u reading) since(earlier reading) reading {
	return reading{cpu: u.cpu - earlier.cpu, peak: u.peak, traffic: u.traffic - earlier.traffic}
}

// A meter reads the usage of a process. It is not safe for concurrent use.
type meter struct {
	pid   int
	last  reading
	ended bool
}

func newMeter(b *testing.B, pid int) *meter {
	m := &meter{pid: pid}
	if m.read(); m.ended {
		b.Fatalf("process %d is not running", pid)
	}
	return m
}

// read returns the current usage, or the last reading if the process has ended.
func (m *meter) read() reading {
	p, err := procstat.Read(m.pid)
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.pid))
	devices, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", m.pid))
	m.ended = m.ended || err != nil || p.Zombie || len(devices) == 0
	if !m.ended {
		m.last = reading{cpu: p.CPU + p.ChildCPU, peak: max(m.last.peak, e2e.PeakMemory(string(status))), traffic: ethernetBytes(string(devices))}
	}
	return m.last
}

// follow reads the usage at every clock tick, so that the last reading is close to the end of the process.
// The channel is closed when the process or ctx has ended, and the meter must not be used until then.
func (m *meter) follow(ctx context.Context) <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for tick := time.Tick(procstat.Tick); !m.ended && ctx.Err() == nil; <-tick {
			m.read()
		}
	}()
	return ended
}

// ethernetBytes returns the bytes received and sent on all Ethernet devices, given the contents of /proc/net/dev.
func ethernetBytes(devices string) (total int64) {
	const received, sent = 0, 8 // columns
	for line := range strings.Lines(devices) {
		name, counters, _ := strings.Cut(strings.TrimSpace(line), ":")
		if !strings.HasPrefix(name, "eth") {
			continue
		}
		for _, column := range []int{received, sent} {
			n, _ := strconv.ParseInt(strings.Fields(counters)[column], 10, 64)
			total += n
		}
	}
	return total
}

// machineCPU returns the time for which the cores of this machine have been busy since it booted.
func machineCPU(b *testing.B) time.Duration {
	stat, err := os.ReadFile("/proc/stat")
	must(b, err)
	var user, nice, system, idle, iowait, irq, softirq time.Duration // in clock ticks
	_, err = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	must(b, err)
	return (user + nice + system + irq + softirq) * procstat.Tick
}

// hubProcess returns the ID, in this machine's PID namespace, of the hub on a head node.
func hubProcess(b *testing.B, head *testbed.Host) int {
	var network string
	must(b, head.InNetwork(func() (err error) {
		network, err = os.Readlink("/proc/thread-self/ns/net")
		return err
	}))
	all, err := procstat.List("/proc")
	must(b, err)
	var found []int
	for _, p := range all {
		its, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", p.PID))
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.PID))
		if its == network && p.Name == "zorilla-pilot" && strings.Contains(string(args), "\x00agent\x00") {
			found = append(found, p.PID)
		}
	}
	if len(found) != 1 {
		b.Fatalf("the hubs on %s are %v, want one", head.Name, found)
	}
	return found[0]
}
