// Reads seeded mutations of the request bodies on standard input. fuzz.py builds this program with sanitizers.

#include <cstdio>
#include <random>

#include "request_reader.hpp"

using namespace remote_write;

// Uses every result as compiled.pyx does, and returns the number of histograms.
static size_t read_body(const std::string& text, int version, LabelTable& table) {
    const std::vector<char> body(text.begin(), text.end());  // no spare capacity that would hide an overrun
    Request request;
    if (!request.read({body.data(), body.size()}, version, {1000, 64, 30000, 300}, &table)) return 0;
    table.find_all(request.series.data(), request.series.size());
    size_t samples = 0, histograms = 0;
    for (const Series& series : request.series) {
        samples += series.samples;
        histograms += series.histograms;
        if (!series.is_plain || series.known >= 0 || table.find(series.labels, series.hash) >= 0) continue;
        string_view metric;
        std::string key;
        make_key(series.labels, 1000, metric, key);
        table.add(series.labels, series.hash);
    }
    if (samples != request.samples.size() || histograms != request.histograms.size()) std::abort();
    for (const Histogram& one : request.histograms)
        if (one.text_begin > one.text_end || one.text_end > request.packed.texts.size()) std::abort();
    for (const string_view description : request.descriptions) hash_labels(description);
    return histograms;
}

int main() {
    std::mt19937 random(1);
    size_t histograms = 0;
    for (uint32_t head[2]; std::fread(head, sizeof(head), 1, stdin);) {
        std::string original(head[1], 0);
        if (!std::fread(original.data(), original.size(), 1, stdin)) return 1;
        LabelTable table;
        for (int round = 0; round < 20; round++) {
            std::string body = original;
            for (int change = 0; change < (round + 6) / 7; change++) {
                const size_t at = random() % body.size(), size = std::min<size_t>(1 + random() % 11, body.size() - at);
                switch (random() % 8) {
                    case 0: body.resize(at + 1); break;
                    case 1: body.replace(at, size, size, '\xff'); break;
                    case 2: body.replace(at, size, original, random() % original.size(), size); break;
                    default: body[at] ^= char(1 << random() % 8);
                }
            }
            histograms += read_body(body, head[0], table);
        }
    }
    std::printf("%zu\n", histograms);
}
