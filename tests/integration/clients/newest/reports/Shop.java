import java.util.concurrent.locks.LockSupport;

/** Threads that recurse, contend for a monitor and park. */
public class Shop implements Runnable {
    private static volatile long sink;

    static long fibonacci(int n) {
        return n < 2 ? n : fibonacci(n - 1) + fibonacci(n - 2);
    }

    static synchronized void checkout() {
        LockSupport.parkNanos(25_000_000);
    }

    public void run() {
        for (int request = 0; request < 20; request++) {
            sink += fibonacci(20 + request % 16);
            for (int row = 0; row < 5_000; row++) sink += String.format("%d", row).length();
            checkout();
        }
    }

    public static void main(String[] arguments) {
        for (int worker = 0; worker < 3; worker++) new Thread(new Shop()).start();
    }
}
