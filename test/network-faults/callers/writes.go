// Puts distinct keys with etcd's Go client until COUNT puts have succeeded and COUNT have timed out.
// Usage: writes ENDPOINT,ENDPOINT COUNT
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const callers = 64

func main() {
	count, err := strconv.ParseInt(os.Args[2], 10, 64)
	if err != nil {
		panic(err)
	}
	var keys, timely, late int64
	var all sync.WaitGroup
	for i := 0; i < callers; i++ {
		client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")})
		if err != nil {
			panic(err)
		}
		all.Add(1)
		go func() {
			defer all.Done()
			defer client.Close()
			// The timeout adapts to the latency, so that about half of the puts time out on any machine.
			timeout := 2 * time.Millisecond
			for atomic.LoadInt64(&timely) < count || atomic.LoadInt64(&late) < count {
				key := atomic.AddInt64(&keys, 1)
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				if _, err := client.Put(ctx, fmt.Sprintf("writes/%d", key), "x"); err != nil {
					atomic.AddInt64(&late, 1)
					timeout = timeout * 5 / 4
				} else {
					atomic.AddInt64(&timely, 1)
					timeout = timeout * 4 / 5
				}
				cancel()
			}
		}()
	}
	all.Wait()
	fmt.Printf("%d %d\n", keys, late)
}
