// Makes grpc-go calls on command. caller.ts documents the line protocol. Usage: caller HOST:PORT
package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// rawCodec is a codec that passes messages through as raw bytes.
type rawCodec struct{}

func (rawCodec) Marshal(message interface{}) ([]byte, error) { return *message.(*[]byte), nil }
func (rawCodec) Unmarshal(data []byte, message interface{}) error {
	*message.(*[]byte) = append([]byte{}, data...)
	return nil
}
func (rawCodec) Name() string { return "proto" }

var (
	outputMu sync.Mutex
	cancels  sync.Map
	requests sync.Map
)

func emit(words ...interface{}) {
	outputMu.Lock()
	defer outputMu.Unlock()
	fmt.Println(words...)
}

func emitMessage(number string, message []byte) {
	emit(number, "message", base64.StdEncoding.EncodeToString(message))
}

func emitEnd(number string, err error) {
	cancels.Delete(number)
	requests.Delete(number)
	end := status.Convert(err)
	emit(number, "end", int(end.Code()), end.Message())
}

func decode(text string) []byte {
	message, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		panic(err)
	}
	return message
}

func unary(ctx context.Context, conn *grpc.ClientConn, number, path string, request []byte) {
	var response []byte
	err := conn.Invoke(ctx, path, &request, &response)
	if err == nil {
		emitMessage(number, response)
	}
	emitEnd(number, err)
}

func stream(ctx context.Context, conn *grpc.ClientConn, number, path string, messages <-chan []byte) {
	both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	call, err := conn.NewStream(ctx, both, path)
	if err != nil {
		emitEnd(number, err)
		return
	}
	go func() {
		for {
			select {
			case message := <-messages:
				// RecvMsg reports any error.
				_ = call.SendMsg(&message)
			case <-call.Context().Done():
				return
			}
		}
	}()
	for {
		var response []byte
		if err := call.RecvMsg(&response); err != nil {
			emitEnd(number, err)
			return
		}
		emitMessage(number, response)
	}
}

func handleCommand(conn *grpc.ClientConn, words []string) {
	number := words[1]
	switch words[0] {
	case "unary":
		milliseconds, err := strconv.Atoi(words[3])
		if err != nil {
			panic(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(milliseconds)*time.Millisecond)
		cancels.Store(number, cancel)
		go unary(ctx, conn, number, words[2], decode(words[4]))
	case "open":
		ctx, cancel := context.WithCancel(context.Background())
		messages := make(chan []byte, 16)
		cancels.Store(number, cancel)
		requests.Store(number, messages)
		go stream(ctx, conn, number, words[2], messages)
	case "send":
		messages, _ := requests.Load(number)
		messages.(chan []byte) <- decode(words[2])
	case "cancel":
		// The call may already have ended.
		if cancel, ok := cancels.Load(number); ok {
			cancel.(context.CancelFunc)()
		}
	default:
		panic(words[0])
	}
}

func main() {
	conn, err := grpc.Dial(os.Args[1], grpc.WithInsecure(), grpc.WithDefaultCallOptions(grpc.ForceCodec(rawCodec{})))
	if err != nil {
		panic(err)
	}
	lines := bufio.NewReader(os.Stdin)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		handleCommand(conn, strings.Split(strings.TrimSuffix(line, "\n"), " "))
	}
}
