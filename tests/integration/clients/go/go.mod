module clients/goapp

go 1.27.0

require github.com/grafana/pyroscope-go v1.5.1

require (
	github.com/grafana/pyroscope-go/godeltaprof v0.1.13 // indirect
	github.com/klauspost/compress v1.20.2 // indirect
)
