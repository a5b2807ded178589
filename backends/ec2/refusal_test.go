package ec2_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func TestRefusal(t *testing.T) {
	a := ec2.Address{Region: "eu-west-1"}
	for _, c := range []struct {
		code, message string
		cause         iaas.Cause
		command       string
	}{
		{"RequestLimitExceeded", "Request limit exceeded.", iaas.Busy, ""},
		{"InsufficientInstanceCapacity", "We currently do not have sufficient c7i.large capacity.", iaas.Capacity, ""},
		{"Unsupported", "Your requested instance type (c7i.large) is not supported in your requested Availability Zone (eu-west-1c).", iaas.Capacity, ""},
		{"InsufficientFreeAddressesInSubnet", "There are not enough free addresses in the subnet.", iaas.Unknown, ""},
		{"InternalError", "An internal error has occurred", iaas.Busy, ""},
		{"Unsupported", "The requested configuration is currently not supported.", iaas.Unknown, ""},
		{"VcpuLimitExceeded", "You have requested more vCPU capacity than your current vCPU limit of 5 allows.", iaas.Quota, "L-DB2E81BA"},
		{"MaxSpotInstanceCountExceeded", "Max spot instance count exceeded", iaas.Quota, "L-3819A6DF"},
		{"UnauthorizedOperation", "User: me is not authorized to perform: iam:PassRole on resource: r.", iaas.Permission, `"iam:PassRole"`},
		{"UnauthorizedOperation", "User: me is not authorized to perform: ec2:RunInstances with an explicit deny in a service control policy.", iaas.Policy, "tags"},
		{"AuthFailure.ServiceLinkedRoleCreationNotPermitted", "No permission to create the service-linked role for EC2 Spot Instances.", iaas.ServiceRole, "spot.amazonaws.com"},
		{"InvalidParameterCombination", "The specified instance type is not eligible for Free Tier.", iaas.FreePlan, "type=c7i-flex.large, "},
		{"InvalidParameterCombination", "The specified image is not eligible for Free Tier.", iaas.FreePlan, "image="}, // bitnami/vms, issue 1838
		{"InvalidLaunchTemplateName.NotFoundException", "Not found.", iaas.Lagging, ""},
		{"InvalidLaunchTemplateId.VersionNotFound", "Not found.", iaas.Lagging, ""},
		{"InvalidGroup.NotFound", "Not found.", iaas.Lagging, ""},
		{"spotFleetRequestConfigurationInvalid", "c7i.large, ami-1: The security group 'sg-1' does not exist in VPC 'vpc-1'", iaas.Lagging, ""},
		{"InvalidSubnetID.NotFound", "The subnet ID 'subnet-1' does not exist", iaas.Unknown, ""},
		{"PendingVerification", "Your request is being validated.", iaas.Verification, "https://"},
		{"Client.InternalError", "Client.InternalError: Client error on launch", iaas.Encryption, "kms"},
	} {
		r := a.Refusal(ec2.Failure{Code: c.code, Message: c.message + " Encoded authorization failure message: AAAA", Type: "g5.xlarge"})
		if r.Cause != c.cause || !strings.Contains(r.Hint, c.command) || !strings.HasSuffix(r.Text, c.message) {
			t.Errorf("%s: got %+v, want cause %s, the whole message, and %q in the hint", c.code, r, c.cause, c.command)
		}
		if stated := r.Limit != nil && *r.Limit == 5; stated != (c.code == "VcpuLimitExceeded") {
			t.Errorf("%s: limit %v", c.code, r.Limit)
		}
	}
}

func TestFleetRefusal(t *testing.T) {
	var (
		blacklisted = ec2.Failure{Code: "allLaunchSpecsTemporarilyBlacklisted", Message: "Several attempts to launch instances have failed."}
		capacity    = ec2.Failure{Code: "launchSpecUnusable", Message: "There is no Spot capacity available that matches your request."}
		zone        = ec2.Failure{Code: "spotFleetRequestConfigurationInvalid", Message: "requested instance type is not supported in the requested Availability Zone"}
		unusable    = ec2.Failure{Code: "launchSpecUnusable", Message: "Something new."}
		unknown     = ec2.Failure{Code: "spotFleetRequestConfigurationInvalid", Message: "Something new."}
		group       = ec2.Failure{Code: "spotFleetRequestConfigurationInvalid", Message: "The security group 'sg-1' does not exist"}
		free        = ec2.Failure{Code: "spotFleetRequestConfigurationInvalid", Message: "The type is not eligible for Free Tier."}
	)
	for want, history := range map[iaas.Cause][]ec2.Failure{
		"":            {blacklisted, {Code: "launchSpecUnusable"}},
		iaas.Capacity: {zone, unusable, capacity, blacklisted},
		iaas.Unknown:  {capacity, unknown, blacklisted},
		iaas.FreePlan: {unknown, group, free, capacity, blacklisted},
		iaas.Lagging:  {capacity, unknown, group},
	} {
		if got := (ec2.Address{}).FleetProgress(history, true); got.Refusal.Cause != want || !got.Failed {
			t.Errorf("%v: got %+v, want a failure with the cause %q", history, got, want)
		}
		if (ec2.Address{}).FleetProgress(history, false).Failed {
			t.Errorf("%v: the fleet has failed, although its status is not error", history)
		}
	}

	// Such records are normal for a fleet that other zones fill; see c6fc/npk, issue 70.
	if got := (ec2.Address{}).FleetProgress([]ec2.Failure{zone, capacity}, true); got.Failed || got.Refusal.Cause != iaas.Capacity {
		t.Errorf("got %+v, want a lack of capacity, but no failure", got)
	}
}

// The values are those of the EC2 User Guide.
func TestTraits(t *testing.T) {
	for name, want := range map[string]iaas.Trait{
		"c7i-flex.large": {},
		"trn1.2xlarge":   {},
		"i3.metal":       {PowerOn: 20 * time.Minute},
		"c7i.metal-24xl": {PowerOn: 20 * time.Minute},
		"t3.micro":       {Baseline: 10},
		"t4g.small":      {Baseline: 20},
		"t3a.large":      {Baseline: 30},
		"t3.2xlarge":     {Baseline: 40},
		"t2.2xlarge":     {Baseline: 17},
	} {
		got := iaas.TraitOf(ec2.Backend{}.Prices(&url.URL{Host: "eu-west-1"}).Traits, name)
		got.Types = ""
		if got != want || ec2.Burstable(name) != (want.Baseline > 0) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
