# Draws headline.svg from the table of small values in doc/performance.md.
# Run it from the top of the repository: gnuplot doc/plots/headline.gp

# The number in column `column` of the row whose label starts with `label`.
cell(label, column) = real(system(sprintf( \
    "awk -F'|' '/^[|] %s/ {gsub(/[^0-9.]/, \"\", $%d); print $%d; exit}' doc/performance.md", \
    label, column + 1, column + 1)))

array ROWS[4] = ["Puts per", "Linearizable gets per", "Memory after", "Start with"]
array TITLES[4] = ["Puts per second\n(more is better)", "Gets per second\n(more is better)", \
    "MiB, 1M keys\n(less is better)", "Start in s, 1M keys\n(less is better)"]

set terminal svg size 860, 250 font "sans-serif,13" background "white"
set output "doc/plots/headline.svg"
set multiplot layout 1, 4
set style fill solid noborder
set boxwidth 0.7
set border 1
unset key
unset ytics
set xtics ("ours" 0, "upstream" 1) scale 0 nomirror
set xrange [-0.6:1.6]
do for [i = 1:4] {
    array V[2] = [cell(ROWS[i], 2), cell(ROWS[i], 3)]
    set title TITLES[i]
    set yrange [0:1.2 * (V[1] > V[2] ? V[1] : V[2])]
    plot V using ($1 - 1):2:($1 == 1 ? 0x1f6fb2 : 0xa0a6ad) with boxes linecolor rgb variable, \
         V using ($1 - 1):2:(sprintf("%g", $2)) with labels offset 0, 0.6
}
unset multiplot
