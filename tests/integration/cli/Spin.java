// Takes half a second of a processor in one method.

import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;

public class Spin {
    static volatile long number;

    static void spin() {
        for (int step = 0; step < 1_000_000; step++) number++;
    }

    public static void main(String[] arguments) {
        ThreadMXBean clock = ManagementFactory.getThreadMXBean();
        for (long end = clock.getCurrentThreadCpuTime() + 500_000_000; clock.getCurrentThreadCpuTime() < end; ) spin();
    }
}
