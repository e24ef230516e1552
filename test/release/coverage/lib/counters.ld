/* Gathers gcov's counters on pages of their own, for counters.c. It needs -fdata-sections. */
SECTIONS {
    .coverage (NOLOAD) : ALIGN(65536) {
        coverage_begin = .;
        *(.bss.__gcov0.*)
        . = ALIGN(65536);
        coverage_end = .;
    }
}
INSERT BEFORE .bss;
