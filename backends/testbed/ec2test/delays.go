package ec2test

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Delays are the delays that Amazon documents and that moto lacks. The first four are from "Eventual consistency in the
// Amazon EC2 API" and the reference of DescribeFleetHistory.
type Delays struct {
	Lag       time.Duration // the API reports new instances as nonexistent for this long
	Resources time.Duration // the same for new launch templates and security groups
	Release   time.Duration // an instance that has ended still counts against the quota for this long
	History   time.Duration // the history of a new fleet is empty for this long
	Boot      time.Duration // a listed instance does not start its boot for this long, like a bare-metal server
}

var groupID = regexp.MustCompile(`<groupId>([^<]*)<`)

// noteCreation records the launch template or the security group that a call has created.
func (c *Cloud) noteCreation(q url.Values, a answer) {
	switch m := groupID.FindStringSubmatch(a.body); {
	case q.Get("Action") == "CreateLaunchTemplate":
		c.created[q.Get("LaunchTemplateName")] = time.Now()
	case q.Get("Action") == "CreateSecurityGroup" && m != nil:
		c.created[m[1]] = time.Now()
	}
}

// unknownResource returns the code of the error for a call that names a resource which is too new, or "".
func (c *Cloud) unknownResource(q url.Values) string {
	for name := range c.newResources {
		switch {
		case name == q.Get("LaunchTemplateConfigs.1.LaunchTemplateSpecification.LaunchTemplateName"):
			return "InvalidLaunchTemplateName.NotFoundException"
		case name == q.Get("GroupId"):
			return "InvalidGroup.NotFound"
		}
	}
	return ""
}

// listsNewResource reports whether a response has a resource which is too new to be listed.
func (c *Cloud) listsNewResource(a answer) bool {
	return slices.ContainsFunc(slices.Collect(c.newResources), func(name string) bool { return strings.Contains(a.body, ">"+name+"<") })
}

// newResources yields the keys of c.created that the API does not know yet.
func (c *Cloud) newResources(yield func(string) bool) {
	for name, at := range c.created {
		if time.Since(at) < c.faults.Resources && !yield(name) {
			return
		}
	}
}
