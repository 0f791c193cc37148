"""Frames as real profilers write them belong to the library that their programmers would name."""

import pytest

from ingest.profiles.libraries import language_and_name, library_of


@pytest.mark.parametrize(
    ("name", "file", "binary", "library"),
    [
        ("JSONEncoder.iterencode", "/usr/lib/python3.11/json/encoder.py", "", "python:json"),
        ("Thread.run", "/usr/lib/python3.11/threading.py", "/usr/bin/python3.11", "python:threading"),
        ("get", "/srv/.venv/lib/python3.12/site-packages/django/db/models/query.py", "", "python:django"),
        ("wraps", "/usr/lib/python3/dist-packages/six.py", "", "python:six"),
        ("loads", "C:\\Python312\\Lib\\json\\__init__.py", "", "python:json"),
        ("_find_and_load", "<frozen importlib._bootstrap>", "", "python:importlib"),
        ("price_items", "/srv/shop/checkout/app.py", "", "python:checkout"),
        ("main", "//main.py", "", "python:main"),
        ("werkzeug/routing/map.py:-1 - match", "werkzeug/routing/map.py", "", "python:werkzeug"),
        ("socket.py:12 - makefile", "", "", "python:socket"),
        ("dumps (json/__init__.py:231)", "", "", "python:json"),
        ("run", "/srv/vendor/symfony/console/Application.php", "", "php:symfony/console"),
        ("runtime.mallocgc", "/usr/local/go/src/runtime/malloc.go", "/app", "go:runtime"),
        ("aeshashbody", "/usr/local/go/src/runtime/asm_amd64.s", "/app", "go:runtime"),
        ("indexbytebody", "/usr/local/go/src/internal/bytealg/indexbyte_amd64.s", "/app", "go:internal/bytealg"),
        ("sync.(*Mutex).Lock", "", "", "go:sync"),
        ("encoding/json.Marshal", "", "", "go:encoding/json"),
        ("github.com/a/b/tsdb.(*head).Get.func1", "/app/tsdb/head.go", "", "go:github.com/a/b/tsdb"),
        ("gopkg.in/yaml%2ev3.Unmarshal", "yaml.go", "", "go:gopkg.in/yaml.v3"),
        ("slices.Sort[go.shape.[]example.com/a.T]", "slices/sort.go", "", "go:slices"),
        ("vendor/golang.org/x/net/idna.ToASCII", "idna.go", "", "go:golang.org/x/net/idna"),
        ("java/util/HashMap.get", "", "", "java:java.util"),
        ("java.util.regex.Pattern$Loop.match(Matcher, int)", "Pattern.java", "", "java:java.util.regex"),
        ("com/fasterxml/jackson/databind/ObjectMapper.readValue", "", "", "java:com.fasterxml.jackson"),
        ("kafka/log/LogSegment.$anonfun$read$1", "", "", "java:kafka.log"),
        ("Billing.packInvoice", "", "async-profiler", "java:Billing"),
        ("Billing$$Lambda$23.0x0001.apply", "", "async-profiler", "java:Billing"),
        ("handle", "/app/node_modules/a/node_modules/express/lib/router/layer.js", "", "node:express"),
        ("./node_modules/@scope/kit/dist/index.js:upload:148", "", "", "node:@scope/kit"),
        ("Zlib", "node:zlib", "", "node:node:zlib"),
        ("pbkdf2Sync", "node:internal/crypto/pbkdf2", "", "node:node:crypto"),
        ("node:_http_server:resOnFinish:819", "", "", "node:node:http"),
        ("handleHome", "file:///srv/storefront/app.mjs", "", "node:storefront"),
        ("(anonymous)", "/srv/api/dist/src/index.js", "", "node:api"),
        ("flow", "node:internal/streams/readable", "", "node:node:stream"),
        ("shift", "node:internal/priority_queue", "", "node:node:priority_queue"),
        (":(garbage collector):0", "", "", "node:V8"),
        ("url", "gems/actionpack-7.0.8/lib/action_dispatch/http/url.rb", "", "ruby:actionpack"),
        ("io.rs:260 - hyper::proto::h1::io::Buffered<T,B>::poll", "", "", "rust:hyper"),
        ("<F as warp::generic::Func<()>>::call", "src/generic.rs", "/app", "rust:warp"),
        ("System.Net.Sockets!Socket.Send", "", "", "dotnet:System.Net"),
        ("memcpy", "", "/usr/lib/x86_64-linux-gnu/libc.so.6", "native:libc"),
        ("libz.so.1.2.13+0x9a3f", "", "", "native:libz"),
        ("libpthread-2.31.so.__libc_read", "", "", "native:libpthread"),
        ("./lib/x86_64-linux-gnu/libc-2.31.so", "", "", "native:libc"),
        ("/usr/lib/x86_64-linux-gnu/libz.so.1.2.13", "", "async-profiler", "native:libz"),
        ("libjvm.so.G1CollectedHeap::collect", "", "", "native:libjvm"),
        ("std::vector<int>::push_back", "vector.h", "/srv/shop", "native:std"),
        ("Cart::total", "cart.cpp", "/srv/shop", "native:shop"),
        ("inflate.part.0", "", "/srv/shop", "native:shop"),
        ("do_syscall_64_[k]", "", "", "native:kernel"),
        ("tcp_sendmsg", "", "[kernel.kallsyms]", "native:kernel"),
        ("os::elapsed_counter", "", "async-profiler", ""),
        ("writeSync", "", "", ""),
        ("", "", "", ""),
        ("", "/", "/", ""),
    ],
)
def test_a_frame_is_in_its_library(name: str, file: str, binary: str, library: str) -> None:
    assert library_of(name, file, binary) == library


@pytest.mark.parametrize(
    ("library", "shown"),
    [("python:json", ("Python", "json")), ("node:node:zlib", ("Node", "node:zlib")), ("", ("", "(unknown)"))],
)
def test_library_is_split_into_language_and_name(library: str, shown: tuple[str, str]) -> None:
    assert language_and_name(library) == shown
