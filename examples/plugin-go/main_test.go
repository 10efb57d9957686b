package main

import (
	"testing"

	"github.com/ackproxy/ackproxy/plugins/sdk/sdktest"
	"github.com/ackproxy/ackproxy/policy"
)

func TestOnlyTheLastRejectStays(t *testing.T) {
	got, err := sdktest.Request{Topic: "orders", DeliveryLimit: 3, Records: []sdktest.Record{
		{Offset: 1, Type: policy.Reject, DeliveryCount: 2},
		{Offset: 2, Type: policy.Reject, DeliveryCount: 3},
	}}.Send(&retry{Topic: "orders"})
	if err != nil || got[0].Forwarded != policy.Release || got[1].Forwarded != policy.Reject {
		t.Errorf("%+v, %v", got, err)
	}
}
