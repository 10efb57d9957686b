package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/sdk/sdktest"
	"github.com/ackproxy/ackproxy/policy"
)

func Example() {
	records := []sdktest.Record{{Offset: 7, DeliveryCount: 2}}
	request := sdktest.Request{Topic: "orders", Group: "billing", DeliveryLimit: 3, Records: records}
	if err := request.Lapse(lapses{}, policy.ConnectionClosed); err != nil {
		fmt.Println(err)
	}
	// Output: billing: orders/0/7-7, attempt 2 of 3
}
