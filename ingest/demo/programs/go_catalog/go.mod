module shop/catalog

go 1.27.0

require github.com/grafana/pyroscope-go/godeltaprof v0.1.13

require github.com/klauspost/compress v1.20.2 // indirect
