import time


def burn(seconds=0.3):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(2000))


if __name__ == "__main__":
    burn()
