package ec2_test

import (
	"strings"
	"testing"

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
		{"InvalidParameterCombination", "The specified instance type is not eligible for Free Tier.", iaas.FreePlan, "type="},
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
		free        = ec2.Failure{Code: "spotFleetRequestConfigurationInvalid", Message: "The type is not eligible for Free Tier."}
	)
	for want, history := range map[iaas.Cause][]ec2.Failure{
		"":            {blacklisted, {Code: "launchSpecUnusable"}},
		iaas.Capacity: {zone, unusable, capacity, blacklisted},
		iaas.Unknown:  {capacity, unknown, blacklisted},
		iaas.FreePlan: {unknown, free, capacity, blacklisted},
	} {
		if got := (ec2.Address{}).FleetRefusal(history); got.Cause != want {
			t.Errorf("%v: got %+v, want cause %q", history, got, want)
		}
	}
}
