"""Attribution of stacks to their innermost line of application code."""

from __future__ import annotations

from ingest.profiles.stacks.columns import empty_stack_profile
from ingest.profiles.stacks.site_nodes import call_sites
from phlareweb.common.profiles.call_sites import CallSite, is_own_file
from tests.support.profiles.stack_model import Location, build_profile

MAIN = CallSite("main", "/srv/main.py", 3)
LOOP = CallSite("Handle._run", "/usr/lib/python3.12/asyncio/events.py", 88)
FRAMEWORK = CallSite("dispatch", "/venv/lib/python3.12/site-packages/starlette/routing.py", 70)
VIEW = CallSite("cart", "/srv/cart.py", 20)
HELPER = CallSite("load_tax", "/srv/cart.py", 88)
SOCKET = CallSite("recv", "/usr/lib/python3.12/socket.py", 700)
MARKER = CallSite("[garbage collection]", "", 0)


def sites_of(*stacks: tuple[tuple[CallSite, ...], int]) -> dict[CallSite, int]:
    return call_sites(build_profile((tuple(Location((one,)) for one in stack), value) for stack, value in stacks))


def test_library_frames_count_towards_the_application_line_that_called_them() -> None:
    above = (MAIN, LOOP, FRAMEWORK, VIEW)
    found = sites_of(((*above, HELPER, SOCKET), 5), ((*above, HELPER), 2), ((*above, SOCKET, MARKER), 1))
    assert found == {HELPER: 7, VIEW: 1}
    assert HELPER.position == "cart.py:88"


def test_the_code_that_started_the_event_loop_is_not_a_call_site() -> None:
    assert sites_of(((MAIN, LOOP, FRAMEWORK, SOCKET), 4), ((MAIN, SOCKET), 1)) == {SOCKET: 4, MAIN: 1}


def test_launchers_and_middleware_that_passes_a_request_on_are_not_call_sites() -> None:
    launcher, middleware = CallSite("<module>", "/venv/bin/gunicorn", 8), CallSite("__call__", "/srv/middleware.py", 9)
    inner = CallSite("inner", "/venv/lib/python3.12/site-packages/django/core/handlers/exception.py", 55)
    found = sites_of(((launcher, SOCKET), 1), ((inner, middleware, inner, SOCKET), 2), ((inner, middleware, SOCKET), 4))
    assert found == {SOCKET: 3, middleware: 4}


def test_go_libraries_are_recognised_in_a_build_with_trimmed_paths() -> None:
    own = CallSite("main.list", "example.org/catalog/internal/list.go", 12)
    files = "runtime/memclr_amd64.s", "encoding/json/encode.go", "github.com/lib/pq@v1.10.9/conn.go"
    assert sites_of(*(((own, CallSite("f", file, 1)), 1) for file in files)) == {own: 3}


def test_an_empty_profile_has_no_call_sites() -> None:
    assert not call_sites(empty_stack_profile())


def test_a_c_function_in_a_worker_thread_counts_towards_the_line_that_awaits_it() -> None:
    file = "/usr/lib/python3.12/asyncio/base_events.py"
    hand_over, poll = CallSite("BaseEventLoop.run_in_executor", file, 863), CallSite("BaseEventLoop._run_once", file, 1)
    job = CallSite("_WorkItem.run", "/usr/lib/python3.12/concurrent/futures/thread.py", 58)
    in_thread = (MAIN, poll, LOOP, VIEW, hand_over, CallSite("[worker thread]", "", 0), job)

    assert sites_of((in_thread, 5), ((MAIN, poll, SOCKET), 2)) == {VIEW: 5, SOCKET: 2}


def test_a_function_that_cloudpickle_has_sent_to_a_worker_is_the_applications() -> None:
    assert [is_own_file(file) for file in ("<dynamic-code>", "<string>", "<frozen runpy>")] == [True, False, False]
