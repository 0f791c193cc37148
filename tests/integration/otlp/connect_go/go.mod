module phlareweb.test/connect_go

go 1.27.0

require connectrpc.com/connect v1.21.1

require google.golang.org/protobuf v1.36.11 // indirect
