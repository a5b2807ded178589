package ec2test

import (
	"cmp"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Credentials that the cloud accepts or issues.
const (
	MFACode = "123456"  // the only valid one-time code
	SSOKey  = "ASIASSO" // the access key that a login by SSO gets
)

// Refusals that share their code with others. The part before the slash is Amazon's code.
const (
	FreePlan     = "InvalidParameterCombination/free"
	Organisation = "UnauthorizedOperation/organisation"
)

func codeOf(refusal string) string {
	code, _, _ := strings.Cut(refusal, "/")
	return code
}

const quotaMessage = "You have requested more vCPU capacity than your current vCPU limit of %d allows for the instance bucket that the specified " +
	"instance type belongs to. Please visit http://aws.amazon.com/contact-us/ec2-request to request an adjustment to this limit."

// Message returns the message with which Amazon reports an error code or a state reason.
func Message(code string) string {
	return cmp.Or(map[string]string{
		FreePlan: "The specified instance type is not eligible for Free Tier. For a list of Free Tier instance types, " +
			"run 'describe-instance-types' with the filter 'free-tier-eligible=true'.",
		Organisation: "You are not authorized to perform this operation. User: arn:aws:sts::123456789012:assumed-role/AWSReservedSSO_Researcher_0123456789abcdef/me " +
			"is not authorized to perform: ec2:RunInstances on resource: arn:aws:ec2:eu-west-1:123456789012:instance/* with an explicit deny in a service control policy.",
		"PendingVerification": "Your request for accessing resources in this region is being validated, and you will not be able to launch additional " +
			"resources in this region until the validation is complete. We will notify you by email once your request has been validated. " +
			"While normally resolved within minutes, please allow up to 4 hours for this process to complete.",
		"AuthFailure.ServiceLinkedRoleCreationNotPermitted": "The provided credentials do not have permission to create the service-linked role for EC2 Fleet.",
		"InsufficientInstanceCapacity":                      "We currently do not have sufficient capacity in the Availability Zone you requested.",
		"VcpuLimitExceeded":                                 fmt.Sprintf(quotaMessage, 0),
		"UnauthorizedOperation":                             "You are not authorized to perform this operation.",
		"Client.InvalidKMSKey.InvalidState":                 "The KMS key provided is in an incorrect state",
		"Client.InstanceInitiatedShutdown":                  "Instance initiated shutdown",
		"Client.UserInitiatedShutdown":                      "User initiated shutdown",
	}[code], "The request was refused.")
}

// coresOf returns the number of vCPUs of an instance type.
func coresOf(name string) int {
	_, size, _ := strings.Cut(name, ".")
	times, ok := strings.CutSuffix(size, "xlarge")
	if !ok {
		return 2
	}
	n, _ := strconv.Atoi(times)
	return 4 * max(1, n)
}

// A fleet is the result of a CreateFleet call.
type fleet struct {
	instanceType string
	started      int
	code, text   string // why the other instances did not start
	made         time.Time
	oneZone      bool // the error concerns only one zone
	noHistory    bool
}

// fleet returns the state in which the API shows a fleet now.
func (c *Cloud) fleet(id string) fleet {
	f := c.fleets[id]
	age := time.Since(f.made)
	f.noHistory = age < c.faults.History
	if c.faults.FullZone && age < c.faults.Lag {
		f.started = 0
		f.oneZone = true
		f.code = "InsufficientInstanceCapacity"
		f.text = Message(f.code)
	}
	return f
}

// fill reduces the size of the fleet that q requests to the number of instances that the account may start.
func (c *Cloud) fill(q url.Values) fleet {
	const target = "TargetCapacitySpecification.TotalTargetCapacity"
	f := fleet{instanceType: q.Get("LaunchTemplateConfigs.1.Overrides.1.InstanceType"), made: time.Now()}
	f.started, _ = strconv.Atoi(q.Get(target))
	free := c.faults.Quota
	for _, in := range c.instances {
		counts := in.Ended == "" || time.Since(in.ended) < c.faults.Release
		if counts && !in.Spot {
			free -= in.cores
		}
	}
	switch fit := max(0, free) / coresOf(f.instanceType); {
	case c.faults.Refuse != "":
		f.started = 0
		f.code = codeOf(c.faults.Refuse)
		f.text = Message(c.faults.Refuse)
	case c.faults.Quota > 0 && fit < f.started && !q.Has("SpotOptions.AllocationStrategy"):
		f.started = fit
		f.code = "VcpuLimitExceeded"
		f.text = fmt.Sprintf(quotaMessage, c.faults.Quota)
	}
	q.Set(target, strconv.Itoa(f.started))
	return f
}

func (f fleet) describe() answer {
	status := "fulfilled"
	if f.code != "" {
		status = "error"
	}
	return answer{http.StatusOK, fmt.Sprintf("<DescribeFleetsResponse><fleetSet><item><activityStatus>%s</activityStatus><fulfilledCapacity>%d</fulfilledCapacity>"+
		"<launchTemplateConfigs><item><overrides><item><instanceType>%s</instanceType></item></overrides></item></launchTemplateConfigs>"+
		"</item></fleetSet></DescribeFleetsResponse>", status, f.started, f.instanceType)}
}

// history returns the fleet's history. As at Amazon, a record without a description follows the one with the cause.
func (f fleet) history() answer {
	record := func(kind, subtype, text string) string {
		return fmt.Sprintf("<item><eventType>%s</eventType><eventInformation><eventSubType>%s</eventSubType><eventDescription>%s</eventDescription></eventInformation></item>",
			kind, subtype, html.EscapeString(text))
	}
	records := record("fleet-change", "active", "")
	if f.code != "" {
		records += record("error", "spotFleetRequestConfigurationInvalid", fmt.Sprintf("%s: %s (Error Code: %s)", f.instanceType, f.text, f.code))
	}
	if f.code != "" && !f.oneZone {
		records += record("error", "allLaunchSpecsTemporarilyBlacklisted", "")
	}
	if f.noHistory {
		records = ""
	}
	return answer{http.StatusOK, "<DescribeFleetHistoryResponse><historyRecordSet>" + records + "</historyRecordSet></DescribeFleetHistoryResponse>"}
}

// routeTable returns a main route table whose default route leads to gateway; see Faults.Route.
func routeTable(gateway string) answer {
	element := "gatewayId"
	if strings.HasPrefix(gateway, "nat-") {
		element = "natGatewayId"
	}
	route := fmt.Sprintf("<item><destinationCidrBlock>0.0.0.0/0</destinationCidrBlock><%[1]s>%[2]s</%[1]s></item>", element, cmp.Or(gateway, "igw-1"))
	if gateway == "none" {
		route = ""
	}
	return answer{http.StatusOK, "<DescribeRouteTablesResponse><routeTableSet><item><routeSet>" + route +
		"</routeSet><associationSet><item><main>true</main></item></associationSet></item></routeTableSet></DescribeRouteTablesResponse>"}
}

// consoleOutput returns an instance's console. The latest output exists only while the instance runs, and the
// stored output only after it has ended.
func (c *Cloud) consoleOutput(id string, latest bool) answer {
	var text []byte
	for _, in := range c.instances {
		if in.ID == id && latest == (in.Ended == "") {
			text = in.readConsole()
		}
	}
	return answer{http.StatusOK, "<GetConsoleOutputResponse><output>" + base64.StdEncoding.EncodeToString(text) + "</output></GetConsoleOutputResponse>"}
}

// stateReason returns the state reason of an instance that has ended; see Instance.Ended.
func stateReason(ended string) string {
	code := ended
	switch ended {
	case "poweroff":
		code = "Client.InstanceInitiatedShutdown"
	case "api", "expiry":
		code = "Client.UserInitiatedShutdown"
	}
	return fmt.Sprintf("<stateReason><code>%[1]s</code><message>%[1]s: %[2]s</message></stateReason>", code, Message(code))
}

// packetFilter returns a script that makes an instance's public interface drop the packets that its security
// group does not admit at its launch. It drops all packets if the instance or its subnet is private.
func (c *Cloud) packetFilter(in *Instance) string {
	if c.faults.IgnoreGroup {
		return ""
	}
	var group struct {
		Rules []struct {
			Port    int      `xml:"fromPort"`
			Sources []string `xml:"ipRanges>item>cidrIp"`
		} `xml:"securityGroupInfo>item>ipPermissions>item"`
	}
	if err := xml.Unmarshal([]byte(c.CallMoto("DescribeSecurityGroups", "GroupId.1", in.group)), &group); err != nil {
		c.t.Error(err)
	}
	rules := ""
	for _, r := range group.Rules {
		for _, source := range r.Sources {
			if !in.private && c.faults.Route == "" {
				rules += fmt.Sprintf("ip saddr %s tcp dport %d accept; ", source, r.Port)
			}
		}
	}
	return `nft 'table ip provider { chain input { type filter hook input priority -10; ` + rules + `iifname "eth1" tcp flags & (syn | ack) == syn drop; }; }'` + "\n"
}
