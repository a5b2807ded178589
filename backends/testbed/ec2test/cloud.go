// Package ec2test provides a fake EC2 for tests. It uses moto, an independent implementation of the EC2
// API. A proxy in front of moto adds the behaviour that moto lacks, and boots each instance as a testbed
// host.
//
// The proxy listens on the loopback interface of the testbed's client, whose network is isolated. A program that a
// test runs there cannot reach a real provider.
//
// Where Amazon answers otherwise than moto, the proxy follows Amazon's documentation and the messages in public
// reports. Instances have no Java or Python, and their security group filters connections to their public address.
// They run neither systemd nor cloud-init (see [Boot]); the instances of an [Image] run both.
package ec2test

import (
	"context"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// Region is the region that contains the account's resources.
const Region = "eu-west-1"

// A Cloud is one fake EC2 account. Its methods are safe for concurrent use.
type Cloud struct {
	URL string

	t       testing.TB
	grid    *testbed.Grid
	moto    string
	account string

	mu        sync.Mutex
	faults    Faults
	calls     []url.Values
	answers   map[string]answer // cached responses, by action and client token
	fleets    map[string]fleet  // by ID
	instances []*Instance
	booted    int
	created   map[string]time.Time // when each launch template (by name) and security group (by ID) was created
}

// Faults describes the faults that a cloud injects. The zero value injects none.
type Faults struct {
	// Fail returns the error code for an API call, [Lost], or "" for success. It is never called
	// concurrently.
	Fail   func(q url.Values) string
	NoBoot bool // instances run nothing, not even their user-data

	Refuse string // if set, fleets get no instances, and only their history reports this error code
	Quota  int    // the account's quota of vCPUs for on-demand instances; 0 means none
	Die    string // if set, instances end at their launch, with this code as their state reason
	Route  string // the gateway of every subnet's default route; empty means an internet gateway, and "none" no route
	Setup  string // a script that changes the image before an instance boots

	NoExpiry    bool // fleets do not terminate their instances when they expire
	IgnoreGroup bool // instances get a default security group that admits everything

	Delays
	Ahead time.Duration // how far the cloud's clock is ahead

	FullZone bool // until its instances are listed, a fleet has the status error, because one zone lacks capacity

	OtherAccount bool // all credentials belong to another account
}

// Lost is a result of Faults.Fail that makes the call succeed but drops its response.
const Lost = "lost"

// An Instance is an instance that moto has reported.
type Instance struct {
	ID     string
	Spot   bool
	Host   *testbed.Host // nil if it has not booted
	Booted time.Time
	Ended  string // how the instance ended: "api", "poweroff", "expiry" or the code of Faults.Die; empty while it runs

	made, expires time.Time
	ended         time.Time
	powerOn       func() error // boots the instance after Delays.Boot; nil once it was called
	group         string
	cores         int
	private       bool
	console       []byte // set when the instance ends
	remove        func()
}

// Start starts a cloud in a grid and stops it when the test ends.
func Start(t testing.TB, grid *testbed.Grid, faults Faults) *Cloud {
	t.Helper()
	c := &Cloud{t: t, grid: grid, faults: faults, account: fmt.Sprint(1e11 + rand.Int64N(1e11)), answers: make(map[string]answer), fleets: make(map[string]fleet), created: make(map[string]time.Time)}
	var l net.Listener
	var err error
	if c.moto, err = moto(); err == nil {
		l, err = grid.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		t.Fatal(err)
	}
	c.URL = "http://" + l.Addr().String()
	c.CallMoto("DescribeVpcs") // makes moto initialize the account
	server := &http.Server{Handler: c, ReadHeaderTimeout: time.Minute}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(l) })
	wg.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); t.Context().Err() == nil; <-tick {
			c.step()
		}
	})
	t.Cleanup(func() {
		_ = server.Shutdown(context.Background())
		wg.Wait()
		for _, in := range c.instances {
			in.end("the test")
		}
	})
	return c
}

// Set replaces the faults that the cloud injects.
func (c *Cloud) Set(faults Faults) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = faults
}

// Instances returns all instances that were ever created, and the number that are running.
func (c *Cloud) Instances() (all []Instance, running int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, in := range c.instances {
		all = append(all, *in)
		if in.Ended == "" {
			running++
		}
	}
	return all, running
}

// Calls returns the parameters of all calls of an API action so far. An empty action selects all calls.
func (c *Cloud) Calls(action string) []url.Values {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.calls), func(q url.Values) bool { return action != "" && q.Get("Action") != action })
}

func (in *Instance) end(by string) {
	if in.Ended == "" {
		in.console = in.readConsole()
		in.Ended = by
		in.ended = time.Now()
		if in.remove != nil {
			in.remove()
		}
	}
}

func (in *Instance) readConsole() []byte {
	if in.console != nil || in.Host == nil {
		return in.console
	}
	text, _ := in.Host.ReadFile("/dev/console") // an ordinary file on a testbed host
	return text
}

// step ends the instances that have powered off or expired.
func (c *Cloud) step() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, in := range c.instances {
		switch {
		case in.Ended != "":
			continue
		case in.powerOn != nil && time.Since(in.made) >= c.faults.Boot:
			if err := in.powerOn(); err != nil {
				c.t.Error(err)
			}
			in.powerOn = nil
			continue
		case in.Host != nil && PoweredOff(in.Host):
			in.end("poweroff")
		case c.faults.Die != "":
			in.end(c.faults.Die)
		case !in.expires.IsZero() && !c.faults.NoExpiry && time.Now().Add(c.faults.Ahead).After(in.expires):
			in.end("expiry")
		default:
			continue
		}
		c.CallMoto("TerminateInstances", "InstanceId.1", in.ID)
	}
}

// follow boots the instances that the call q has created, and stops those that it has terminated.
func (c *Cloud) follow(q url.Values) error {
	var listed struct {
		Instances []struct {
			ID        string `xml:"instanceId"`
			State     string `xml:"instanceState>name"`
			Type      string `xml:"instanceType"`
			Lifecycle string `xml:"instanceLifecycle"`
		} `xml:"reservationSet>item>instancesSet>item"`
	}
	err := xml.Unmarshal([]byte(c.CallMoto("DescribeInstances")), &listed)
	for _, l := range listed.Instances {
		if i := slices.IndexFunc(c.instances, func(in *Instance) bool { return in.ID == l.ID }); i < 0 {
			in := &Instance{ID: l.ID, Spot: l.Lifecycle == "spot", made: time.Now(), cores: coresOf(l.Type)}
			c.instances = append(c.instances, in)
			err = errors.Join(err, c.boot(in, q))
		} else if l.State == "terminated" {
			c.instances[i].end("api")
		}
	}
	return err
}

func (c *Cloud) boot(in *Instance, q url.Values) error {
	prefix := ""
	if q.Get("Action") == "CreateFleet" {
		if q.Get("Type") != "instant" && q.Get("TerminateInstancesWithExpiration") == "true" {
			in.expires, _ = time.Parse(time.RFC3339, q.Get("ValidUntil"))
		}
		name := q.Get("LaunchTemplateConfigs.1.LaunchTemplateSpecification.LaunchTemplateName")
		q = c.calls[slices.IndexFunc(c.calls, func(q url.Values) bool { return q.Get("LaunchTemplateName") == name })]
		prefix = "LaunchTemplateData."
	}
	for key, want := range map[string]string{
		"InstanceInitiatedShutdownBehavior": "terminate", "BlockDeviceMapping.1.Ebs.DeleteOnTermination": "true",
		"MetadataOptions.HttpTokens": "required",
	} {
		if got := q.Get(prefix + key); got != want {
			return fmt.Errorf("the instance was launched with %s=%q, want %q", key, got, want)
		}
	}
	in.group = q.Get(prefix + "NetworkInterface.1.SecurityGroupId.1")
	in.private = q.Get(prefix+"NetworkInterface.1.AssociatePublicIpAddress") != "true"
	if c.faults.IgnoreGroup {
		in.group = "sg-default"
	}
	data, err := base64.StdEncoding.DecodeString(q.Get(prefix + "UserData"))
	if err != nil || c.faults.NoBoot || c.faults.Die != "" {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c.booted++
	if in.Host, in.remove, err = c.grid.Add(ctx, c.booted-1); err != nil {
		return err
	}
	if err := in.Host.HideLanguages(ctx); err != nil {
		return err
	}
	if _, err := in.Host.Exec(ctx, "sh", "-ec", c.packetFilter(in)+c.faults.Setup); err != nil {
		return err
	}

	powerOn := func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		in.Booted = time.Now()
		return Boot(ctx, in.Host, data)
	}
	if c.faults.Boot > 0 {
		in.powerOn = powerOn
		return nil
	}
	return powerOn()
}

// Bastion starts a host that has a public address and can reach the private addresses of instances.
func (c *Cloud) Bastion() *testbed.Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.booted++
	h, remove, err := c.grid.Add(c.t.Context(), c.booted-1)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(remove)
	return h
}

// Interrupt sends a spot interruption notice to an instance, using Amazon's mock of the metadata service.
func (c *Cloud) Interrupt(in Instance) {
	c.t.Helper()
	const at, address = "/usr/local/bin/metadata", "169.254.169.254"
	path, err := metadataMock()
	if err != nil {
		c.t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	err = errors.Join(err, in.Host.WriteFile(at, program, 0o700))
	cmd := exec.Command("/bin/sh", "-c", "ip address add "+address+" dev lo && exec "+at+" spot --imdsv2 --port 80 --hostname "+address)
	if err = errors.Join(err, in.Host.Start("root", cmd)); err != nil {
		c.t.Fatal(err)
	}
	go cmd.Wait() //nolint:errcheck // it is killed with its host
}
