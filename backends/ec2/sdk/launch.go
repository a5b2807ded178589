//go:build ec2

package sdk

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Launch implements [iaas.Cloud].
func (c *Client) Launch(ctx context.Context, o iaas.Order) (a iaas.Answer, err error) {
	if err := o.Validate(); err != nil {
		return iaas.Answer{Refusal: c.refusal(err, o)}, nil
	}

	made := func(kind iaas.Kind, id *string) {
		a.Created = append(a.Created, iaas.Resource{Tags: o.Tags, Kind: kind, ID: aws.ToString(id)})
	}

	if o.Fleet {
		if id, exists := c.created.recent(o.Name()); exists {
			made(iaas.KindTemplate, &id) // the caller has not seen it if the earlier call has failed
		} else {
			switch out, err := c.api.CreateLaunchTemplate(ctx, templateInput(o)); {
			case err == nil && out.LaunchTemplate != nil:
				made(iaas.KindTemplate, out.LaunchTemplate.LaunchTemplateId)
				c.created.add(o.Name(), aws.ToString(out.LaunchTemplate.LaunchTemplateId))
			case err != nil && !has(err, "AlreadyExists"):
				return iaas.Answer{Refusal: c.refusal(err, o)}, nil
			}
		}
		var out *api.CreateFleetOutput
		if out, err = c.api.CreateFleet(ctx, fleetInput(o), once); err == nil {
			made(iaas.KindFleet, out.FleetId)
		}
	} else {
		var out *api.RunInstancesOutput
		if out, err = c.api.RunInstances(ctx, runInput(o), once); err == nil {
			for _, i := range out.Instances {
				made(iaas.KindInstance, i.InstanceId)
			}
		}
	}

	if rejected(err) {
		a.Refusal = c.refusal(err, o)
		err = nil
	}
	return a, c.classify(err)
}

// credits prevents burstable instance types from buying CPU credits on top of their hourly price.
func credits(o iaas.Order) *types.CreditSpecificationRequest {
	if slices.ContainsFunc(o.Types, ec2.Burstable) {
		return &types.CreditSpecificationRequest{CpuCredits: aws.String("standard")}
	}
	return nil
}

// The performance of a gp3 disk without a surcharge. It is set explicitly because an image may request
// more.
const (
	freeIOPS       = 3000
	freeThroughput = 125
)

// optional returns a pointer to v, or nil if v is zero, which omits the parameter from a request.
func optional[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

// profileOf returns either the name or the ARN of the instance profile that gives an order's instances their role.
func profileOf(o iaas.Order) (name, arn *string) {
	if strings.HasPrefix(o.Rules.Role, "arn:") {
		return nil, &o.Rules.Role
	}
	return &o.Rules.Role, nil
}

// instanceParts are the kinds of resource that are tagged when an instance is created. The role with which
// Amazon launches a fleet's instances may not tag network interfaces.
var instanceParts = []types.ResourceType{types.ResourceTypeInstance, types.ResourceTypeVolume}

func templateInput(o iaas.Order) *api.CreateLaunchTemplateInput {
	yes := aws.Bool(true)
	data := &types.RequestLaunchTemplateData{
		ImageId:                           &o.Image.ID,
		UserData:                          aws.String(base64.StdEncoding.EncodeToString(o.UserData)),
		InstanceInitiatedShutdownBehavior: types.ShutdownBehaviorTerminate,
		CreditSpecification:               credits(o),
		MetadataOptions: &types.LaunchTemplateInstanceMetadataOptionsRequest{
			HttpEndpoint: "enabled", HttpTokens: "required", HttpPutResponseHopLimit: aws.Int32(1),
		},
		NetworkInterfaces: []types.LaunchTemplateInstanceNetworkInterfaceSpecificationRequest{
			{DeviceIndex: aws.Int32(0), AssociatePublicIpAddress: aws.Bool(!o.Rules.Private), DeleteOnTermination: yes, Groups: o.Firewalls()},
		},
		BlockDeviceMappings: []types.LaunchTemplateBlockDeviceMappingRequest{{DeviceName: &o.Image.Root, Ebs: &types.LaunchTemplateEbsBlockDeviceRequest{
			DeleteOnTermination: yes, VolumeSize: aws.Int32(int32(o.GiB)), VolumeType: types.VolumeTypeGp3, Iops: aws.Int32(freeIOPS), Throughput: aws.Int32(freeThroughput),
			Encrypted: optional(o.Rules.Encrypted), KmsKeyId: optional(o.Rules.Key),
		}}},
	}

	if name, arn := profileOf(o); o.Rules.Role != "" {
		data.IamInstanceProfile = &types.LaunchTemplateIamInstanceProfileSpecificationRequest{Name: name, Arn: arn}
	}
	for _, device := range o.Image.Other {
		data.BlockDeviceMappings = append(data.BlockDeviceMappings, types.LaunchTemplateBlockDeviceMappingRequest{DeviceName: &device, NoDevice: new(string)})
	}
	for _, s := range tagged(o.Tags, o.Rules.Labels, instanceParts...) {
		data.TagSpecifications = append(data.TagSpecifications, types.LaunchTemplateTagSpecificationRequest{ResourceType: s.ResourceType, Tags: s.Tags})
	}

	name := o.Name()
	return &api.CreateLaunchTemplateInput{LaunchTemplateName: &name, ClientToken: &name, LaunchTemplateData: data, TagSpecifications: tagged(o.Tags, o.Rules.Labels, types.ResourceTypeLaunchTemplate)}
}

// fleetInput returns the request for o's fleet. It sets no maximum spot price, so the on-demand price is
// the ceiling. A lower maximum would only cause more interruptions.
func fleetInput(o iaas.Order) *api.CreateFleetInput {
	name := o.Name()
	config := types.FleetLaunchTemplateConfigRequest{LaunchTemplateSpecification: &types.FleetLaunchTemplateSpecificationRequest{LaunchTemplateName: &name, Version: aws.String("1")}}
	for _, t := range o.Types {
		for _, subnet := range o.Subnets {
			config.Overrides = append(config.Overrides, types.FleetLaunchTemplateOverridesRequest{InstanceType: types.InstanceType(t), SubnetId: &subnet})
		}
	}
	in := &api.CreateFleetInput{
		Type: types.FleetTypeRequest, ValidUntil: aws.Time(o.Expires.Truncate(time.Second)), TerminateInstancesWithExpiration: aws.Bool(true),
		ClientToken: &name, TagSpecifications: tagged(o.Tags, o.Rules.Labels, types.ResourceTypeFleet), LaunchTemplateConfigs: []types.FleetLaunchTemplateConfigRequest{config},
		TargetCapacitySpecification: &types.TargetCapacitySpecificationRequest{TotalTargetCapacity: aws.Int32(int32(o.Count)), DefaultTargetCapacityType: types.DefaultTargetCapacityTypeOnDemand},
	}
	if o.Spot {
		in.TargetCapacitySpecification.DefaultTargetCapacityType = types.DefaultTargetCapacityTypeSpot
		in.SpotOptions = &types.SpotOptionsRequest{AllocationStrategy: types.SpotAllocationStrategyPriceCapacityOptimized, InstanceInterruptionBehavior: "terminate"}
	}
	return in
}

// runInput returns the request for endpoints without fleets. Each order tries the next zone.
func runInput(o iaas.Order) *api.RunInstancesInput {
	yes := aws.Bool(true)
	in := &api.RunInstancesInput{
		MinCount: aws.Int32(1), MaxCount: aws.Int32(int32(o.Count)), ImageId: &o.Image.ID, InstanceType: types.InstanceType(o.Types[0]),
		ClientToken: aws.String(o.Name()), TagSpecifications: tagged(o.Tags, o.Rules.Labels, instanceParts...),

		UserData:                          aws.String(base64.StdEncoding.EncodeToString(o.UserData)),
		InstanceInitiatedShutdownBehavior: types.ShutdownBehaviorTerminate,
		CreditSpecification:               credits(o),
		MetadataOptions:                   &types.InstanceMetadataOptionsRequest{HttpEndpoint: "enabled", HttpTokens: "required", HttpPutResponseHopLimit: aws.Int32(1)},
		NetworkInterfaces: []types.InstanceNetworkInterfaceSpecification{
			{DeviceIndex: aws.Int32(0), AssociatePublicIpAddress: aws.Bool(!o.Rules.Private), DeleteOnTermination: yes, Groups: o.Firewalls(), SubnetId: &o.Subnets[o.Order%len(o.Subnets)]},
		},
		BlockDeviceMappings: []types.BlockDeviceMapping{{DeviceName: &o.Image.Root, Ebs: &types.EbsBlockDevice{
			DeleteOnTermination: yes, VolumeSize: aws.Int32(int32(o.GiB)), Encrypted: optional(o.Rules.Encrypted), KmsKeyId: optional(o.Rules.Key),
		}}},
	}
	if name, arn := profileOf(o); o.Rules.Role != "" {
		in.IamInstanceProfile = &types.IamInstanceProfileSpecification{Name: name, Arn: arn}
	}
	for _, device := range o.Image.Other {
		in.BlockDeviceMappings = append(in.BlockDeviceMappings, types.BlockDeviceMapping{DeviceName: &device, NoDevice: new(string)})
	}
	if o.Spot {
		in.InstanceMarketOptions = &types.InstanceMarketOptionsRequest{MarketType: types.MarketTypeSpot}
	}
	return in
}
