package main

import (
	"context"
	"fmt"
	"time"
)

func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if err := run(ctx, "", ""); err != nil {
		fmt.Println(err)
	}
	// Output:
	// building and starting Polylog
	// ada orders tea, with a message to outbox-example: committed
	// ada orders unicorn, with a message to outbox-example: rolled back: out of stock
	// bob orders soap, with a message to outbox-example-missing: committed
	// ada orders cake, with a message to outbox-example: committed
	// the message for cake is sent again, as after a crash
	// the inbox has dropped the duplicate
	// orders: tea, soap, cake
	// bills:  tea, cake
	// alarms: soap: refused: no queue takes the message (312 NO_ROUTE)
}
