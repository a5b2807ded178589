package ec2

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A Failure is an error as Amazon reports it: in the response to a call, in a record of a fleet's history, or
// as the state reason of an instance.
type Failure struct {
	Code    string // the error code, or the subtype of a history record
	Message string
	Action  string // the API action that failed, such as "CreateFleet"; empty if unknown
	Type    string // an instance type of the request; empty if unknown
}

// signs lists, for each cause, the codes and phrases by which Amazon reports it. A fleet's history has the
// original code only inside its text. The first match decides, because the general codes for a denial also
// come with the more specific causes.
var signs = []struct {
	cause iaas.Cause
	words []string // in lower case
}{
	{iaas.Busy, []string{"requestlimitexceeded", "throttl", "requestresourcecountexceeded", "server.internalerror", "an internal error has occurred", "unavailable:"}},
	{iaas.Policy, []string{"service control policy", "declarative policy", "tagpolicyviolation", "tag policy"}},
	{iaas.ServiceRole, []string{"servicelinkedrole", "service-linked role", "iamfleetroleinvalid"}},
	{iaas.FreePlan, []string{"free tier", "freetier"}},
	{iaas.Verification, []string{"pendingverification", "is being validated", "account is currently blocked"}},
	{iaas.Encryption, []string{"kmskey", "kms key", "kms:", "client error on launch"}},
	{iaas.Quota, []string{"limitexceeded", "countexceeded", "vcpu limit"}},
	{iaas.Permission, []string{"unauthorizedoperation", "accessdenied", "not authorized to perform", "authfailure", "expiredtoken", "requestexpired",
		"invalidclienttokenid", "signaturedoesnotmatch", "optinrequired"}},
	{iaas.Capacity, []string{"insufficientinstancecapacity", "insufficientcapacity", "insufficient capacity", "unfulfillable", "do not have sufficient",
		"no spot capacity", "not supported in your requested availability zone", "not supported in the requested availability zone",
		"server.spotinstancetermination"}},
}

var (
	statedLimit  = lazyregexp.New(`vCPU limit of (\d{1,6})\b`)
	unknownNew   = lazyregexp.New(`invalid(group|securitygroupid|launchtemplate\w*)\.(version)?notfound|(security group|launch template)\b.* does not exist`)
	deniedAction = lazyregexp.New(`not authorized to perform:? ([a-z0-9-]+:\w+)`)
)

// Refusal classifies a failure by its cause, and adds a hint. The text of the result has Amazon's whole
// message, except for an encoded appendix that only Amazon can read.
func (a Address) Refusal(f Failure) iaas.Refusal {
	message, _, _ := strings.Cut(f.Message, " Encoded authorization")
	r := iaas.Refusal{Cause: iaas.Unknown, Text: strings.TrimSpace(message)}
	if !strings.HasPrefix(r.Text, f.Code) {
		r.Text = f.Code + ": " + r.Text
	}

	lower := strings.ToLower(r.Text)
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(lower, w) })
	}
	for _, s := range signs {
		if has(s.words...) {
			r.Cause = s.cause
			break
		}
	}
	if r.Cause == iaas.Unknown && unknownNew.MatchString(lower) {
		r.Cause = iaas.Lagging
	}

	console := "https://" + a.Region + ".console.aws.amazon.com"
	switch r.Cause {
	case iaas.Policy:
		r.Hint = "ask the account's administrator which regions, types and settings the organisation requires, and set the keys tags, encrypted, private, security_group or type (see zorilla help cloud)"
	case iaas.ServiceRole:
		service := "ec2fleet"
		if has("spot instances") {
			service = "spot"
		}
		r.Hint = "run once, or ask an administrator to run: aws iam create-service-linked-role --aws-service-name " + service + ".amazonaws.com"
	case iaas.FreePlan:
		fix := "add --set type=c7i-flex.large" // its other types are dearer or burstable
		if has("image is not eligible") {
			fix = "add --set image=ami-ID with an image from `aws ec2 describe-images --region " + a.Region +
				" --owners amazon --filters Name=free-tier-eligible,Values=true \"Name=name,Values=ubuntu/images/*-amd64-server-*\"`"
		}
		r.Hint = "the account is on the Free plan: " + fix + ", or upgrade the plan at https://console.aws.amazon.com/billing/home#/freetier"
	case iaas.Verification:
		r.Hint = "wait for Amazon's email, and try again; if none comes, open a case at https://console.aws.amazon.com/support/home"
	case iaas.Encryption:
		r.Hint = "let your user and the role AWSServiceRoleForEC2Fleet use the disks' key at " + console + "/kms/home, or choose another with --set kms_key=alias/aws/ebs"
	case iaas.Quota:
		r.Hint = "raise the quota at " + console + "/servicequotas/home/services/ec2/quotas"
		if has("vcpu", "spotinstancecount") {
			r.Hint = fmt.Sprintf("raise the quota: aws service-quotas request-service-quota-increase --region %s --service-code ec2 --quota-code %s --desired-value VCPUS",
				a.Region, quotaCode(f.Type, has("spotinstancecount")))
		}
		if m := statedLimit.FindStringSubmatch(message); m != nil {
			limit, _ := strconv.Atoi(m[1])
			r.Limit = &limit
		}
	case iaas.Permission:
		action := "ec2:" + cmp.Or(f.Action, "RunInstances")
		if m := deniedAction.FindStringSubmatch(message); m != nil {
			action = m[1]
		}
		switch {
		case has("optinrequired"):
			r.Hint = "a new account may need a day to become active; otherwise run aws account enable-region --region-name " + a.Region
		case has("unauthorizedoperation", "accessdenied", "not authorized to perform"):
			r.Hint = fmt.Sprintf(`add {"Effect": "Allow", "Action": %q, "Resource": "*"} to your IAM policy; examples/cloud/policy.json lists all permissions that a run needs`, action)
		default:
			r.Hint = "if the credentials are expired or wrong, run aws sso login; also check this machine's clock, and that the account has enabled the region"
		}
	}

	return r
}

// quotaCode returns the code in Service Quotas of the vCPU quota that applies to an instance type.
func quotaCode(instanceType string, spot bool) string {
	onDemand := "L-1216C47A"
	forSpot := "L-34B43A08"
	switch {
	case strings.HasPrefix(instanceType, "g"):
		onDemand = "L-DB2E81BA"
		forSpot = "L-3819A6DF"
	case strings.HasPrefix(instanceType, "p"):
		onDemand = "L-417A185B"
		forSpot = "L-7212CCBC"
	}
	if spot {
		return forSpot
	}
	return onDemand
}

// allBlacklisted is the subtype of the history record with which a fleet gives up on all its types and zones.
const allBlacklisted = "allLaunchSpecsTemporarilyBlacklisted"

// FleetProgress returns the state of a fleet, except for the number of its instances. It is given the errors in the fleet's
// history, oldest first, and whether the fleet's status is error.
//
// Each zone reports its own lack of capacity, while others may still fill the fleet. Amazon does not document whether such
// a record sets the status. The fleet therefore has not failed for that reason until it has given up on all zones.
func (a Address) FleetProgress(history []Failure, hasError bool) iaas.Progress {
	why := a.fleetRefusal(history)
	gaveUp := slices.ContainsFunc(history, func(f Failure) bool { return f.Code == allBlacklisted })
	mayStillFill := why.Cause == iaas.Capacity && !gaveUp
	return iaas.Progress{Failed: hasError && !mayStillFill, Refusal: why}
}

// fleetRefusal returns the reason why a fleet lacks instances, given the errors in its history, oldest first.
// It returns the zero value if they give no reason.
//
// A fleet tries each type in each zone, so one error may hide another. A lack of capacity is therefore the
// reason only if there is no other. A record that all types are blacklisted only repeats that earlier
// attempts have failed.
func (a Address) fleetRefusal(history []Failure) (why iaas.Refusal) {
	rank := func(c iaas.Cause) int {
		order := []iaas.Cause{"", iaas.Busy, iaas.Capacity, iaas.Unknown, iaas.Lagging}
		if i := slices.Index(order, c); i >= 0 {
			return i
		}
		return len(order)
	}
	for _, f := range history {
		if f.Code == allBlacklisted {
			continue
		}
		r := a.Refusal(f)
		if r.Cause == iaas.Unknown && f.Message == "" {
			continue
		}
		if r.Cause == iaas.Unknown && f.Code == "launchSpecUnusable" { // it concerns only one type in one zone
			r.Cause = iaas.Capacity
		}
		if rank(r.Cause) > rank(why.Cause) {
			why = r
		}
	}
	return why
}
